"""Finds other copies of lost entries: in the newest usable snapshot, and in the Raft log."""

import logging
import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from functools import cached_property
from pathlib import Path
from typing import Any

from ...common.errors import CaveauError, InvalidRequest
from ...storage.damage.logged_writes import last_writes
from ...storage.damage.raft_files import read_log
from ...storage.location import Location, file_errors, location_of
from ...storage.snapshot_file import read_meta
from ...storage.snapshots import unpack
from ...storage.snapshots.scratch import temporary_directory
from ...storage.snapshots.state import EntryReader
from ...storage.sqlite_file.data_file import HasDataFile
from ..mounts.layout import CLUSTER_KEY, TOKEN_SALT_KEY
from ..snapshots.local_directories import local_snapshots
from .engine import TAG, is_same_write

_log = logging.getLogger("caveau.server.maintenance.integrity.copies")

IDENTIFYING_KEYS = (TOKEN_SALT_KEY, CLUSTER_KEY)
"""These are written only once, so their ciphertext identifies a server without any need for keys."""


def snapshots_to_try(location: Location, log_index: int | None, on_skipped: Callable[[str], None]) -> list[Path]:
    """Like ``local_snapshots``. One whose age is unreadable may be the newest, so it comes first, and is reported."""
    return sorted(local_snapshots(location, log_index, on_skipped), key=lambda file: bool(read_meta(file)))


class FallbackSnapshot:
    """The first usable one of some snapshots. It is unpacked into ``directory`` when it is first needed, which blocks.

    ``stored`` returns the server's own ciphertext at a key. ``on_skipped`` receives the reason for each unusable file.
    """

    def __init__(
        self,
        files: Callable[[], Iterable[Path]],
        directory: Path,
        stored: Callable[[str], bytes | None],
        on_skipped: Callable[[str], None],
    ) -> None:
        self._files, self._directory, self._stored, self._on_skipped = files, directory, stored, on_skipped
        self.file: Path | None = None
        self.meta: Mapping[str, Any] = {}

    def unpack(self) -> bool:
        """Return whether there is a usable snapshot. Raises InvalidRequest if the disk has no space for it."""
        return self._reader is not None

    def get(self, key: str) -> bytes | None:
        return None if self._reader is None else self._reader.get(key)

    def keys_between(self, after: str, before: str) -> list[str]:
        return [] if self._reader is None else self._reader.keys_between(after, before)

    def close(self) -> None:
        """Delete the unpacked snapshot."""
        if reader := vars(self).get("_reader"):
            reader.close()
        shutil.rmtree(self._directory, ignore_errors=True)

    @cached_property
    def _reader(self) -> EntryReader | None:
        for file in self._files():
            try:
                return self._open(file)
            except InvalidRequest as error:
                self._on_skipped(f"{file}: {error}")
            except CaveauError as error:  # the repair would give up entries that the snapshot still has
                raise InvalidRequest(f"{file}: {error}") from error
        return None

    def _open(self, file: Path) -> EntryReader:
        """Unpack a snapshot. Raises InvalidRequest if it is damaged or from another server."""
        shutil.rmtree(self._directory, ignore_errors=True)
        self._directory.mkdir(mode=0o700)
        archive = unpack(file, self._directory)
        reader = EntryReader(archive.state)
        pairs = [(self._stored(key), reader.get(key)) for key in IDENTIFYING_KEYS]
        matches = [is_same_write(own, other) for own, other in pairs if own and other and any(own[TAG])]
        if matches and not any(matches):
            reader.close()
            raise InvalidRequest("this snapshot was taken from a different server")
        self.file, self.meta = file, archive.meta
        return reader


def find_copies(
    store: object, keys: Sequence[str], identity: Mapping[str, bytes | None] | None, on_skipped: Callable[[str], None]
) -> tuple[dict[str, bytes], dict[str, bytes]]:
    """Return the last logged values of some keys of a running server, and those in its newest local snapshot.

    ``identity`` has its ciphertexts at ``IDENTIFYING_KEYS``. Without it, no snapshot is read. This blocks on disk I/O.
    """

    def skip(problem: str) -> None:
        _log.warning("a snapshot was not used for the repair: %s", problem)
        on_skipped(problem)

    logged, older, wanted = dict[str, bytes](), dict[str, bytes](), set(keys)
    if not (keys and (location := location_of(store)) and isinstance(store, HasDataFile)):
        return logged, older
    with closing(store.stored_rows()) as rows:
        applied = rows.index
    if location.is_raft:
        with suppress(OSError):  # the node may have compacted its log in the meantime
            logged = {key: value for key, value in last_writes(read_log(location), applied) if value and key in wanted}
    if identity is not None and (files := snapshots_to_try(location, applied, skip)):
        with file_errors(location.directory), temporary_directory(store.data_file()) as directory:
            snapshot = FallbackSnapshot(files.copy, Path(directory, "snapshot"), identity.get, skip)
            with closing(snapshot):
                older = {key: value for key in keys if (value := snapshot.get(key))}
    return logged, older
