"""Rebuilds the damaged metadata of a secret, in a write or a repair. See ``secrets.py`` for the keys."""

from typing import override

from ...common.clock import rfc3339
from ...framework.repair import RepairRules
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import get_intact
from .records import Config, Secret, make_version


class SecretRepairRules(RepairRules):
    @override
    async def reconcile(self, storage: ReadView, key: str, older: bytes | None, now: float) -> bytes | None:
        """Rebuild metadata that lacks a stored version, which a write would overwrite and a deletion would miss."""
        if not key.startswith("metadata/"):
            return None
        path, secret = key.removeprefix("metadata/"), None if older is None else Secret.decode(older)
        if all(secret and secret.get_version(number) for number in await _stored_versions(storage, path)):
            return None
        return (await rebuild_metadata(storage, path, now, secret)).encode()


async def _stored_versions(storage: ReadView, path: str) -> list[int]:
    return sorted(int(name) for name in await storage.list(f"versions/{path}/") if name.isdecimal())


async def rebuild_metadata(storage: ReadView, path: str, now: float, older: Secret | None = None) -> Secret:
    """Return metadata that lists every stored version of a secret, with the settings of ``older``.

    Each version is marked as deleted, as it may have been.
    """
    time = rfc3339(now)
    secret, numbers = older or Secret(created_time=time), await _stored_versions(storage, path) or [0]
    # The lost metadata may have raised the limit on versions, so the next write must not prune these.
    span = numbers[-1] - numbers[0] + 1
    raw_config = await get_intact(storage, "config")
    limit = secret.effective_max_versions(Config() if raw_config is None else Config.load(raw_config))
    return secret.copy_with(
        current_version=numbers[-1],
        oldest_version=numbers[0],
        max_versions=span if span > limit else secret.max_versions,
        versions={str(number): make_version(time, time) for number in numbers if number},
        created_by={},
        deleted_by={},
    )
