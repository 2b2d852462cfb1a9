"""Creates the metadata for a write to a secret whose metadata is damaged. See ``secrets.py`` for the keys."""

from __future__ import annotations

from ...framework.clock import rfc3339
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import get_intact
from .records import Config, Secret, make_version


async def rebuild_metadata(storage: ReadView, path: str, now: float) -> Secret:
    """Return metadata that lists every stored version of a secret. Each is marked as deleted, as it may have been."""
    secret = Secret(created_time=(time := rfc3339(now)))
    numbers = sorted(int(name) for name in await storage.list(f"versions/{path}/") if name.isdecimal()) or [0]
    # The lost metadata may have raised the limit on versions, so the next write must not prune these.
    span = numbers[-1] - numbers[0] + 1
    raw_config = await get_intact(storage, "config")
    limit = secret.effective_max_versions(Config() if raw_config is None else Config.load(raw_config))
    return secret.copy_with(
        current_version=numbers[-1],
        oldest_version=numbers[0],
        max_versions=span if span > limit else secret.max_versions,
        versions={str(number): make_version(time, time) for number in numbers if number},
    )
