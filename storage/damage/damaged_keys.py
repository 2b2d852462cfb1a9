"""Detects entries that seem absent because a bit has flipped in their key.

Encryption cannot protect against this, because nothing is decrypted if nothing is found. However, the damaged row stays
at its place in the B-tree, and a search that it misleads ends directly next to it. The neighbors of a missing key
therefore reveal the damage: either they are out of order, or one of them decrypts with the missing key.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import compress, count
from operator import ne

from ...framework.toolkit.intact_reads import Decrypt, decrypt_intact
from ..encryption.barrier import Barrier

_MAX_SEARCH_BYTES = 64 << 20  # bytes that are decrypted to find the original of one key


async def find_hidden_entry(barrier: Barrier, neighbors: Iterable[str], prefix: str, *, exact: bool) -> str:
    """Return the damaged key among ``neighbors`` whose real key starts with ``prefix``, or "".

    With ``exact``, the real key must equal ``prefix``.
    """
    for neighbor in neighbors:
        if original := _if_one_bit_off(prefix, neighbor, exact=exact):
            entry = await barrier.physical.get(neighbor)
            if entry is not None and _decrypts(barrier.decrypt, original, entry):
                return neighbor
    return ""


def _if_one_bit_off(prefix: str, key: str, *, exact: bool = False) -> bytes:
    """Return ``key`` with ``prefix`` in place of its start if the two differ in one bit, and otherwise nothing."""
    wanted, stored = prefix.encode(), key.encode()
    if len(stored) < len(wanted) or (exact and len(stored) != len(wanted)):
        return b""
    is_close = (int.from_bytes(stored[: len(wanted)]) ^ int.from_bytes(wanted)).bit_count() == 1
    return wanted + stored[len(wanted) :] if is_close else b""


def suspects_at_folder_edges(keys: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield each folder of the sorted ``keys`` together with an adjacent key that may belong into it."""
    parents = [key.rpartition("/")[0] for key in keys]
    for index in compress(count(), map(ne, parents, parents[1:], strict=False)):
        pair = keys[index], keys[index + 1]
        for own, neighbor in (pair, pair[::-1]):
            end = own.find("/") + 1
            while end and neighbor.startswith(own[:end]):  # The keys differ in the name of the outermost other folder.
                end = own.find("/", end) + 1
            if end and _if_one_bit_off(own[:end], neighbor):
                yield own[:end], neighbor


def original_key(decrypt: Decrypt, key: bytes, entry: bytes) -> str:
    """Return the key for which ``entry`` was encrypted if it differs from ``key`` in one bit, and otherwise ""."""
    if len(key) * 8 * len(entry) <= _MAX_SEARCH_BYTES:
        number = int.from_bytes(key)
        for bit in range(len(key) * 8):
            if _decrypts(decrypt, candidate := (number ^ 1 << bit).to_bytes(len(key)), entry):
                return candidate.decode()
    return ""


def _decrypts(decrypt: Decrypt, key: bytes, entry: bytes) -> bool:
    return decrypt_intact(decrypt, key.decode(errors="surrogateescape"), entry) is not None
