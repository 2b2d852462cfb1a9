"""A linearizability checker: each operation must appear to take effect at one instant between request and response.

Each key is a versioned register, as in KV version 2, and is checked separately: a history is linearizable if it is so
for every object (Herlihy and Wing, 1990, theorem 1). The search is that of Wing and Gong (1993), with memoization of
visited states (Lowe, 2017).
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum


class Kind(Enum):
    WRITE = "write"
    CAS = "cas"
    REFUSED = "cas refused"
    DELETE = "delete"
    READ = "read"


@dataclass(frozen=True, slots=True)
class Operation:
    """One operation in a history.

    ``ended`` is infinite if there was no response, so the operation may take effect at any later time, or never. Reads
    and ``REFUSED`` are useful only with a response. ``value`` is the value written or read, or None if there is none.
    ``version`` is the version in the response. ``expected`` is the version that a check-and-set requires.
    """

    kind: Kind
    began: float
    ended: float = math.inf
    value: str | None = None
    version: int | None = None
    expected: int = 0

    @property
    def has_response(self) -> bool:
        return self.ended < math.inf


@dataclass(frozen=True, slots=True)
class Register:
    version: int = 0
    value: str | None = None

    def apply(self, operation: Operation) -> Register | None:
        """Return the state after ``operation``.

        Returns None if the operation is impossible in this state, or if it has no response and would change nothing.
        """
        kind, version = operation.kind, operation.version
        if kind is Kind.READ:
            return self if (self.version, self.value) == (version, operation.value) else None
        if kind is Kind.REFUSED:
            return self if self.version != operation.expected else None
        if kind is Kind.DELETE:
            after = Register(self.version, None)
            return after if operation.has_response or after != self else None
        if kind is Kind.CAS and self.version != operation.expected:
            return None
        if version is not None and version != self.version + 1:
            return None
        return Register(self.version + 1, operation.value)


def is_linearizable(operations: Sequence[Operation], start: Register = Register()) -> bool:
    """Return whether the ``operations`` on one key have a valid order that is consistent with their real-time order."""
    operations = sorted(operations, key=lambda operation: operation.began)
    read_values = {operation.value for operation in operations if operation.kind is Kind.READ}
    required = sum(1 << index for index, operation in enumerate(operations) if operation.has_response)
    seen: dict[tuple[int, Register], list[int]] = {}
    todo = [(0, start)]
    while todo:
        done, register = todo.pop()
        if done & required == required:
            return True
        # Skip this state if it was already reached using a subset of these operations without a response: that visit
        # had all the same options, and more.
        visited = seen.setdefault((done & required, register), [])
        used = done & ~required
        if any(other & used == other for other in visited):
            continue
        visited.append(used)
        for index in _next_candidates(operations, done, register.version, read_values):
            after = register.apply(operations[index])
            if after is not None:
                todo.append((done | 1 << index, after))
    return False


def _next_candidates(
    operations: Sequence[Operation], done: int, version: int, read_values: set[str | None]
) -> list[int]:
    """Return the indexes of the operations that may be linearized next, with the most likely one last.

    An operation qualifies if no pending operation ended before it began.
    """
    candidates: list[int] = []
    seen_signatures: set[tuple[Kind, int, str | None]] = set()
    end = math.inf
    for index, operation in enumerate(operations):
        if operation.began > end:
            break
        if done >> index & 1:
            continue
        end = min(end, operation.ended)
        if operation.version is not None and operation.version < version:
            return []  # Versions never decrease.
        if not operation.has_response:
            # Among indistinguishable operations, only the first needs to be tried, because it can be placed wherever a
            # later one can.
            signature = operation.kind, operation.expected, operation.value if operation.value in read_values else None
            if signature in seen_signatures:
                continue
            seen_signatures.add(signature)
        candidates.append(index)
    return sorted(
        (index for index in candidates if operations[index].began <= end), key=lambda index: -operations[index].ended
    )


__all__ = ["Kind", "Operation", "Register", "is_linearizable"]
