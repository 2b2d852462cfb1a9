"""An in-memory disk that can simulate power loss, after which each unsynced write is lost, kept or torn."""

import errno
import random
from collections.abc import Callable


class Data:
    """The contents of a file: its durable bytes, and the writes that are not synced yet."""

    def __init__(self, size: int) -> None:
        self.durable = bytearray(size)
        self.unsynced: list[tuple[int, bytes]] = []

    def contents(self) -> bytearray:
        """Return the contents as a reader sees them, including unsynced writes."""
        data = bytearray(self.durable)
        for offset, piece in self.unsynced:
            data[offset : offset + len(piece)] = piece
        return data


class SimulatedFile:
    def __init__(self, disk: SimulatedDisk, data: Data) -> None:
        self._disk, self._data = disk, data
        self._closed = False

    @property
    def size(self) -> int:
        return len(self._data.durable)

    def write(self, data: bytes, offset: int) -> None:
        """Record a write at ``offset``, which is not durable until ``sync``. It must fit within the file's size."""
        assert not self._closed
        self._disk.begin_operation("write", len(data))
        assert offset + len(data) <= self.size, "write past the end of the file"
        self._data.unsynced.append((offset, bytes(data)))

    def sync(self) -> None:
        """Make all pending writes durable, so that they survive a simulated power loss."""
        assert not self._closed
        self._disk.begin_operation("sync")
        for offset, piece in self._data.unsynced:
            self._data.durable[offset : offset + len(piece)] = piece
            self._disk.report_synced(self._data, piece)
        self._data.unsynced.clear()

    def close(self) -> None:
        """Mark the file as closed, without syncing it. Closing it twice fails an assertion."""
        assert not self._closed, "file closed twice: the descriptor may have been reused"
        self._closed = True


class SimulatedDisk:
    """An in-memory ``Disk``. After ``fail_after`` more operations, all operations fail with ``error``."""

    def __init__(self) -> None:
        self.files: dict[str, Data] = {}
        self._durable: dict[str, Data] = {}
        self.fail_after: int | None = None
        self.error = errno.EIO
        self.syncs = 0
        self.on_synced: Callable[[str, bytes], None] = lambda name, piece: None
        """Gets each write that has become durable, in a file whose name is durable too."""

    def report_synced(self, data: Data, piece: bytes) -> None:
        for name, each in self._durable.items():
            if each is data:
                self.on_synced(name, piece)

    def begin_operation(self, operation: str, size: int = 0) -> None:
        """Account for a disk operation that writes ``size`` bytes, and raise the injected error if it is due."""
        self.syncs += operation == "sync"
        if self.fail_after is not None:
            if self.fail_after <= 0:
                raise OSError(self.error, "injected")
            self.fail_after -= 1

    def names(self) -> list[str]:
        return list(self.files)

    def read(self, name: str) -> bytes:
        return bytes(self.files[name].contents())

    def open(self, name: str) -> SimulatedFile:
        return SimulatedFile(self, self.files[name])

    def create(self, name: str, size: int) -> SimulatedFile:
        """Create and open a file of ``size`` bytes. Its directory entry is not durable until ``sync``."""
        self.begin_operation("create")
        self.files[name] = Data(size)
        return SimulatedFile(self, self.files[name])

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing any file named ``new``. The change is not durable until ``sync``."""
        self.begin_operation("rename")
        self.files[new] = self.files.pop(old)

    def remove(self, name: str) -> None:
        """Delete a file. The deletion is not durable until ``sync``."""
        self.begin_operation("remove")
        del self.files[name]

    def sync(self) -> None:
        """Make the current directory entries durable, like ``fsync`` on a directory. File contents are not synced."""
        self.begin_operation("sync names")
        self._durable = dict(self.files)

    def close(self) -> None: ...

    def cut_power(self, rng: random.Random) -> None:
        """Simulate power loss. Each unsynced write is kept, lost or torn. Unsynced directory changes are all kept or
        all lost.
        """
        self.fail_after = None
        for data in {id(d): d for d in (*self.files.values(), *self._durable.values())}.values():
            for offset, piece in data.unsynced:
                draw = rng.random()
                if draw < 0.3:
                    continue
                start, end = 0, len(piece)
                if draw < 0.6:
                    start, end = sorted((rng.randint(0, len(piece)), rng.randint(0, len(piece))))
                if draw < 0.45:  # a disk that writes in order leaves garbage where it was interrupted
                    start, piece = 0, piece[:end] + bytes(byte ^ 0xFF for byte in piece[end : end + 1])
                    end = len(piece)
                data.durable[offset + start : offset + end] = piece[start:end]
            data.unsynced.clear()
        if rng.random() < 0.5:
            self.files = dict(self._durable)
        self._durable = dict(self.files)
