"""The networks from which a user has logged in at a login listener, where the limit for the whole account does not
apply. They are stored, or a restart during an attack would lock the user out.

``sys/login-networks/<accessor>/<hash of the name>`` maps each network to the time of its last login.
"""

import hashlib
from typing import Final

import orjson

from ....framework.toolkit.intact_reads import get_intact
from .failures import LockoutSite
from .listener_lockout import Claimant

_MAX_NETWORKS: Final = 20
_KEEP_SECONDS: Final = 90 * 86400
_REFRESH_SECONDS: Final = 86400


async def has_logged_in(site: LockoutSite, claimant: Claimant, now: float) -> bool:
    return claimant.network in await _read(site, _key(site, claimant), now)


async def changes_after_login(site: LockoutSite, claimant: Claimant, now: float) -> dict[str, bytes | None]:
    key = _key(site, claimant)
    networks = await _read(site, key, now)
    if now - networks.pop(claimant.network, 0) < _REFRESH_SECONDS:
        return {}
    return {key: orjson.dumps(dict([*networks.items(), (claimant.network, now)][-_MAX_NETWORKS:]))}


async def expired_keys(site: LockoutSite, now: float) -> list[str]:
    folder = _folder(site)
    folders = [folder + accessor for accessor in await site.store.list(folder)]
    keys = [mount_folder + name for mount_folder in folders for name in await site.store.list(mount_folder)]
    return [key for key in keys if not await _read(site, key, now)]


async def _read(site: LockoutSite, key: str, now: float) -> dict[str, float]:
    """Return the networks that have not expired, oldest first."""
    stored = orjson.loads(await get_intact(site.store, key) or b"{}")
    return {network: last for network, last in stored.items() if now - last < _KEEP_SECONDS}


def _folder(site: LockoutSite) -> str:
    return f"{site.namespace.prefix}sys/login-networks/"


def _key(site: LockoutSite, claimant: Claimant) -> str:
    return f"{_folder(site)}{claimant.accessor}/{hashlib.sha256(claimant.name.encode()).hexdigest()}"
