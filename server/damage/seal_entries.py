"""Checks at startup that the entries for unsealing exist. Without them, a server would look uninitialized."""

from ...framework.storage import Physical
from ...storage.encryption.barrier import KEYRING, ROOT
from ...storage.location import Location, RepairNeeded
from ..seal.root_key import SEAL_CONFIG, STORED_ROOT
from .seal_config import parse_seal_config

REQUIRED_KEYS = (KEYRING, STORED_ROOT, SEAL_CONFIG)


async def check_seal_entries(physical: Physical, location: Location) -> None:
    """Raise RepairNeeded if the store has only some of the entries that initialization writes in one commit."""
    stored = {key: await physical.get(key) for key in (*REQUIRED_KEYS, ROOT)}
    if all(value is None for value in stored.values()):
        return
    if missing := [key for key in REQUIRED_KEYS if stored[key] is None]:
        raise RepairNeeded(location, f"the storage in {location.directory} is damaged: {missing[0]} is missing")
    if parse_seal_config(stored[SEAL_CONFIG] or b"") is None:
        raise RepairNeeded(location, f"the storage in {location.directory} is damaged: {SEAL_CONFIG} is unreadable")
