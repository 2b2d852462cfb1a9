"""Detects entries that seem absent because a bit has flipped in their key.

Encryption cannot protect against this, because nothing is decrypted if nothing is found. However, the damaged row stays
at its place in the B-tree, and a search that it misleads ends directly next to it. The neighbors of a missing key
therefore reveal the damage: either they are out of order, or one of them decrypts with the missing key.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise
from os.path import commonprefix

from ..framework.toolkit.intact_reads import Decrypt, decrypt_intact
from .barrier import Barrier

_MAX_SEARCH_BYTES = 64 << 20  # bytes that are decrypted to find the original of one key


async def find_hidden_entry(barrier: Barrier, neighbors: Iterable[str], prefix: str, *, exact: bool) -> str:
    """Return the damaged key among ``neighbors`` whose real key starts with ``prefix``, or "".

    With ``exact``, the real key must equal ``prefix``.
    """
    wanted = prefix.encode()
    for neighbor in neighbors:
        stored = neighbor.encode()
        if len(stored) < len(wanted) or (exact and len(stored) != len(wanted)):
            continue
        if (int.from_bytes(stored[: len(wanted)]) ^ int.from_bytes(wanted)).bit_count() == 1:
            entry = await barrier.physical.get(neighbor)
            if entry is not None and _decrypts(barrier.decrypt, wanted + stored[len(wanted) :], entry):
                return neighbor
    return ""


def folder_edges(keys: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each folder that begins or ends among sorted ``keys``, with the adjacent key outside it.

    Of nested folders with the same such key, only the outermost is yielded, because the keys differ in its name.
    """
    for pair in pairwise(keys):
        if pair[0].rpartition("/")[0] != pair[1].rpartition("/")[0]:
            shared = len(commonprefix(pair))  # noqa: RUF071 - by characters
            for own, neighbor in (pair, pair[::-1]):
                if (end := own.find("/", shared)) >= 0:
                    yield own[: end + 1], neighbor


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
