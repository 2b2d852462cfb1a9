"""An in-memory state machine that loses unflushed entries in a crash, and everything since the last checkpoint on power
loss.
"""

from collections.abc import Sequence
from typing import Any

import msgpack

from ...common.errors import StorageDamaged
from ...storage.raft.interface import Configuration
from ...storage.raft.state_machine.base import Update

DAMAGED_KEY = "damaged"
"""The row that stands for damage. Its value names the node on which the damage has occurred."""


class State:
    """A ``StateMachine`` that is its own ``table``, with its contents in ``rows``. ``padding`` bytes enlarge its
    snapshots. ``room`` is the number of entries that fit into its write buffer."""

    checkpoint_due = False
    staging_index = 0

    def __init__(self, configuration: Configuration, padding: int = 0, room: int = 500) -> None:
        self.size_bytes = 1 << 30  # so that as much of the log as allowed is kept
        self.padding = padding
        self._room = room
        self._installed: tuple[int, int] | None = None
        self.reset(configuration)

    def reset(self, configuration: Configuration) -> None:
        """Durably discard all contents, and start again with ``configuration``."""
        self.index, self.term, self.snapshot_index, self.configuration = 1, 0, 0, configuration
        self.copied_configuration = configuration
        """Survives a power cut even before a checkpoint, like the one in a server's ``UnsealCopy``."""
        self.rows: dict[str, bytes] = {}
        self._durable: tuple[Any, ...] = self._copy_state()
        self._stored = self._durable

    def _copy_state(self) -> tuple[Any, ...]:
        """Return a copy of the whole state."""
        return self.index, self.term, self.snapshot_index, self.configuration, dict(self.rows)

    def crash(self, power: bool) -> None:
        """Simulate a crash by rolling back to the last flush, or to the last checkpoint if ``power`` was lost too."""
        if power:
            self._stored = self._durable
        self.index, self.term, self.snapshot_index, self.configuration, rows = self._stored
        self.rows = dict(rows)

    def apply(self, updates: Sequence[Update]) -> None:
        """Apply committed updates in order, deleting keys whose value is None, and advance the index, term and cluster
        membership.
        """
        for update in updates:
            for key, value in update.rows.items():
                if value is None:
                    self.rows.pop(key, None)
                else:
                    self.rows[key] = value
            self.index, self.term = update.index, update.term
            if update.configuration:
                self.configuration = self.copied_configuration = update.configuration
        if not self.can_buffer(updates):
            self.checkpoint()

    def can_buffer(self, updates: Sequence[Update]) -> bool:
        return all(update.configuration is None for update in updates)

    @property
    def table(self) -> State:
        return self

    def get(self, key: str) -> bytes | None:
        return self.rows.get(key)

    @property
    def buffer_fill(self) -> float:
        return float(self.index - self._stored[0]) / self._room

    @property
    def durable_index(self) -> int:
        """The last entry of the checkpoint that survives a power loss."""
        return int(self._durable[0])

    def flush(self) -> int:
        """Save the current state so that it survives a process crash, but not a power loss. Return the last applied
        index.
        """
        self._stored = self._copy_state()
        return self.index

    def checkpoint(self) -> int:
        """Save the current state so that it also survives a power loss. Return the last applied index."""
        self.flush()
        self._durable = self._stored
        return self.index

    def create_snapshot(self) -> Source:
        if DAMAGED_KEY in self.rows:
            raise StorageDamaged("the state machine is damaged")
        return Source(self)

    def receive_snapshot(self, size_bytes: int = 0) -> Sink:
        return Sink(self)

    def install(self, data: bytes, index: int, term: int, configuration: Configuration) -> None:
        """Replace the whole state with the snapshot in ``data``, taken at ``index`` and ``term``, and make it
        durable.
        """
        self.rows = dict(msgpack.unpackb(data)["rows"])
        self.index, self.term, self.snapshot_index, self.configuration = index, term, index, configuration
        self.copied_configuration = configuration
        self._installed = term, index
        self.checkpoint()

    def take_installed(self) -> tuple[int, int] | None:
        """Return the last term and index of the snapshot that was installed since the last call, if any."""
        installed, self._installed = self._installed, None
        return installed


class Source:
    """A snapshot that is being sent."""

    def __init__(self, state: State) -> None:
        self.index, self.term, self.configuration = state.index, state.term, state.configuration
        self._data: bytes = msgpack.packb({"rows": state.rows, "padding": bytes(state.padding)})
        self.size_bytes = len(self._data)

    def read(self, offset: int, size: int) -> bytes:
        return self._data[offset : offset + size]

    def close(self) -> None: ...


class Sink:
    """A snapshot that is being received."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._data = bytearray()

    def write(self, data: bytes) -> None:
        self._data += data

    def install(self, index: int, term: int, configuration: Configuration) -> None:
        self._state.install(bytes(self._data), index, term, configuration)

    def close(self) -> None: ...
