"""Decrypts every row of a state, to find out what is damaged before the state is saved or used."""

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import field

from ...common.records import record_class
from ...framework.toolkit.intact_reads import decrypt_intact
from ..snapshots.entry_stream import entry_size
from ..sqlite_file.data_file import Row
from .damaged_keys import original_key

_MAX_KEY_SEARCHES = 100


@record_class(slots=True)
class Survey:
    """What ``survey`` has found."""

    entries: int = 0
    size: int = 0  # in bytes, of the stream of ``corrected`` rows
    damaged: list[str] = field(default_factory=list)  # keys as they are stored
    originals: dict[bytes, tuple[str, bytes]] = field(default_factory=dict)
    """The real key and the value of each entry whose key has a flipped bit, by its stored key."""

    def corrected(self, rows: Iterable[Row]) -> Iterator[Row]:
        """Yield the surveyed rows for a snapshot.

        A damaged entry is kept. If it were left out, a damaged policy with a deny rule would be absent after a restore,
        and its tokens would gain access. For the same reason, an entry with a damaged key gets its real key back. These
        entries come first, so that a newer entry with the real key replaces them.
        """
        yield from ((key.encode(), value) for key, value in self.originals.values())
        yield from ((_decode(key).encode(), value) for key, value in rows if key not in self.originals)


def survey(
    rows: Iterable[Row],
    decrypt: Callable[[str, bytes], bytes],
    skip_keys: Collection[str],
    on_progress: Callable[[int], object] = lambda entries: None,
) -> Survey:
    """Decrypt all rows except those in ``skip_keys``. This is slow, so do not call it on the event loop."""
    result = Survey()
    for stored_key, value in rows:
        key = _decode(stored_key)
        if key not in skip_keys and decrypt_intact(decrypt, key, value) is None:
            result.damaged.append(key)
            if len(result.damaged) <= _MAX_KEY_SEARCHES and (original := original_key(decrypt, stored_key, value)):
                key, result.originals[stored_key] = original, (original, value)
        result.entries += 1
        result.size += entry_size(key.encode(), value)
        on_progress(result.entries)
    return result


def _decode(key: bytes) -> str:
    """Decode a key, with escape sequences for bytes that are not UTF-8."""
    return key.decode(errors="backslashreplace")
