"""What a holder of replaced keys can decrypt."""

from contextlib import suppress

from caveau.common.errors import StoreError
from caveau.storage.encryption.barrier import KEYRING, Barrier
from caveau.storage.encryption.seal_keys import STORED_ROOT
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.shamir import ShamirSeal


async def readable_entries(seal, entries):
    """Return the keys and plaintexts among ``entries``, which are all versions of everything that was ever stored.

    Starting with ``seal``, each plaintext is tried as a root key and as an unseal key, until nothing new appears.
    """
    readable, count = set(), -1
    while count != len(readable):
        count = len(readable)
        keys = {value for _, value in readable if len(value) == 32}
        for key, value in entries:
            for candidate in (seal, *map(ShamirSeal, keys)) if key == STORED_ROOT else ():
                with suppress(StoreError):
                    readable.add((key, await candidate.unwrap(value)))
            for root_key in keys if key == KEYRING else ():
                with suppress(StoreError):
                    readable |= await _decrypt_all(value, root_key, entries)
    return readable


async def _decrypt_all(keyring, root_key, entries):
    barrier, readable = Barrier(InmemStore()), set()
    await barrier.physical.commit({KEYRING: keyring})
    await barrier.unseal(root_key)
    for key, value in entries:
        with suppress(StoreError):
            readable.add((key, barrier.decrypt(key, value)))
    return readable
