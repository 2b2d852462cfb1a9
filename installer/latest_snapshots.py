"""Turns on ``keep_latest`` for the schedules that a setup from before that setting has created."""

import asyncio
import json
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from ..cli.http.client import Client
from ..common.errors import CaveauError
from .site import Site
from .snapshot import decrypted, find_newest

_PATH = "sys/storage/raft/snapshot-auto/config"
_VERSION_WITH_SETTING = re.compile(r"\+caveau\.(?!0\.[0-6]\.)")


def find_lacking(site: Site) -> list[str]:
    """Return the schedules that lack it. This reads a snapshot, because only a restart gives the setup a token."""
    from ..server.config import ConfigError

    with suppress(OSError):
        if newest := find_newest(site):
            with suppress(CaveauError, ConfigError):  # the server reports failing backups itself
                return asyncio.run(_read_lacking(site, newest))
    return []


async def _read_lacking(site: Site, snapshot: Path) -> list[str]:
    from ..server.snapshots.records import CONFIG_PREFIX, Schedule
    from ..server.version_history import VERSIONS_KEY

    async with decrypted(site, snapshot) as view:
        # Release 0.7.0 stores "off" like "never set". If the server has never run an earlier one, it means "off".
        history = json.loads(await view.get(VERSIONS_KEY) or b"[]")
        if all(_VERSION_WITH_SETTING.search(entry["version"]) for entry in history):
            return []
        stored = {name: await view.get(CONFIG_PREFIX + name) for name in ("daily", "disk")}
    return [name for name, raw in stored.items() if raw and _lacks_it(site, Schedule.load(raw).options)]


def _lacks_it(site: Site, settings: Mapping[str, Any]) -> bool:
    directories = str(site.snapshots), f"{settings.get('local_mount_point')}/caveau"
    return "keep_latest" not in settings and settings.get("path_prefix") in directories


def turn_on(site: Site, client: Client, names: list[str]) -> None:
    """Change those of the schedules that still lack the setting. Raises ClientError."""
    for name in names:
        if _lacks_it(site, (client.read(f"{_PATH}/{name}") or {}).get("data") or {}):
            client.write(f"{_PATH}/{name}", {"keep_latest": True})
            print(f'The schedule "{name}" now also saves a snapshot within minutes of a change (keep_latest).')


def advice(names: list[str]) -> str:
    """Return the commands for a server that the setup cannot restart."""
    commands = "".join(f"  caveau write {_PATH}/{name} keep_latest=true\n" for name in names)
    return f"To save a snapshot within minutes of each change, log in and run:\n\n{commands}"
