"""Checks at startup that the entries for unsealing exist. Without them, a server would look uninitialized."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import orjson

from ...framework.errors import InvalidRequest
from ...framework.storage import Physical
from ...storage.barrier import KEYRING, ROOT
from ...storage.bit_flips import text_variants
from ...storage.repair.location import Location, RepairNeeded
from ...storage.seals.group import MULTISEAL_TYPE
from ...storage.seals.shamir import ShamirSeal
from ..mounts import plugins
from ..seal.root_key import SEAL_CONFIG, STORED_ROOT
from ..seal.shares import ShareConfig

REQUIRED_KEYS = (KEYRING, STORED_ROOT, SEAL_CONFIG)


def parse_seal_config(raw: bytes) -> dict[str, Any] | None:
    """Parse the stored seal configuration, or return None if it is damaged."""
    with suppress(ValueError, InvalidRequest):
        match config := orjson.loads(raw):
            case {"type": str(type_), "shares": int(shares), "threshold": int(threshold)} if not _is_garbled(type_):
                if shares or threshold:  # with auto-unseal, there may be no recovery shares
                    ShareConfig(shares, threshold).check()
                return dict(config)
    return None


def is_known_seal_type(seal_type: str) -> bool:
    return seal_type in (ShamirSeal.type, MULTISEAL_TYPE) or plugins.find("seal", seal_type) is not None


def _is_garbled(seal_type: str) -> bool:
    """Return whether a type is one bit away from a known one. Any other may be that of a plugin that was removed."""
    return not is_known_seal_type(seal_type) and any(map(is_known_seal_type, text_variants(seal_type)))


async def check_seal_entries(physical: Physical, location: Location) -> None:
    """Raise RepairNeeded if the store has only some of the entries that initialization writes in one commit."""
    stored = {key: await physical.get(key) for key in (*REQUIRED_KEYS, ROOT)}
    if all(value is None for value in stored.values()):
        return
    if missing := [key for key in REQUIRED_KEYS if stored[key] is None]:
        raise RepairNeeded(location, f"the storage in {location.directory} is damaged: {missing[0]} is missing")
    if parse_seal_config(stored[SEAL_CONFIG] or b"") is None:
        raise RepairNeeded(location, f"the storage in {location.directory} is damaged: {SEAL_CONFIG} is unreadable")
