"""A state machine in memory, whose last entries the end of its process takes back, and a power cut more of them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgpack

from ...storage.raft.interface import Configuration
from ...storage.raft.state_machine.base import Step


class State:
    """A ``Machine``, and its own ``table``. ``rows``: its contents. ``padding``: bytes that make it longer when it is
    sent. ``room``: how many entries fit into memory before it is time to write them."""

    due = False
    staging = 0

    def __init__(self, members: Configuration, padding: int = 0, room: int = 500) -> None:
        self.index, self.term, self.installed, self.members = 1, 0, 0, members
        self.size = 1 << 30  # as much of the log is kept as there may be
        self.rows: dict[str, bytes] = {}
        self.padding = padding
        self._room = room
        self._durable: tuple[Any, ...] = self._all()
        self._stored = self._durable

    def _all(self) -> tuple[Any, ...]:
        return self.index, self.term, self.installed, self.members, dict(self.rows)

    def end(self, power: bool) -> None:
        """``power``: is cut."""
        if power:
            self._stored = self._durable
        self.index, self.term, self.installed, self.members, rows = self._stored
        self.rows = dict(rows)

    def apply(self, steps: Sequence[Step]) -> None:
        for step in steps:
            for key, value in step.rows.items():
                if value is None:
                    self.rows.pop(key, None)
                else:
                    self.rows[key] = value
            self.index, self.term = step.index, step.term
            self.members = step.members or self.members

    def in_memory(self, steps: Sequence[Step]) -> bool:
        return True

    @property
    def table(self) -> State:
        return self

    def get(self, key: str) -> bytes | None:
        return self.rows.get(key)

    @property
    def fill(self) -> float:
        return float(self.index - self._stored[0]) / self._room

    def store(self) -> int:
        self._stored = self._all()
        return self.index

    def checkpoint(self) -> int:
        self.store()
        self._durable = self._stored
        return self.index

    def source(self) -> Source:
        return Source(self)

    def sink(self) -> Sink:
        return Sink(self)

    def install(self, data: bytes, index: int, term: int, members: Configuration) -> None:
        self.rows = dict(msgpack.unpackb(data)["rows"])
        self.index, self.term, self.installed, self.members = index, term, index, members
        self.checkpoint()


class Source:
    """A copy of the state, for sending."""

    def __init__(self, state: State) -> None:
        self.index, self.term, self.members = state.index, state.term, state.members
        self._data: bytes = msgpack.packb({"rows": state.rows, "padding": bytes(state.padding)})
        self.size = len(self._data)

    def read(self, offset: int, size: int) -> bytes:
        return self._data[offset : offset + size]

    def close(self) -> None: ...


class Sink:
    """A state that is being received."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._data = bytearray()

    def write(self, data: bytes) -> None:
        self._data += data

    def install(self, index: int, term: int, members: Configuration) -> None:
        self._state.install(bytes(self._data), index, term, members)

    def close(self) -> None: ...
