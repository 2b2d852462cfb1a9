"""The result of a check."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import field
from typing import Any

from ...framework.clock import rfc3339
from ...framework.records import dataclass

OK, WARNING, ERROR, SKIPPED = "ok", "warn", "error", "skipped"
_WORSE = (SKIPPED, OK, WARNING, ERROR)


@dataclass(slots=True)
class Check:
    """A check with its parts. ``advice`` says what to do. An ``advisory`` check is shown, but does not change the
    status of its parent, and so not the exit code."""

    name: str
    status: str = OK
    message: str = ""
    advice: str = ""
    children: list[Check] = field(default_factory=list)
    time: float = field(default_factory=time.time)
    advisory: bool = False

    def add(self, name: str, status: str = OK, message: str = "", advice: str = "") -> Check:
        child = Check(name, status, message, advice)
        self.children.append(child)
        return child

    @property
    def worst(self) -> str:
        return max((self.status, *(each.worst for each in self.children if not each.advisory)), key=_WORSE.index)

    def walk(self, depth: int = 0) -> Iterator[tuple[int, Check]]:
        yield depth, self
        for child in self.children:
            yield from child.walk(depth + 1)

    def wire(self) -> dict[str, Any]:
        """The check in the format of ``-format=json``."""
        status = self.worst
        shown: dict[str, Any] = {"time": rfc3339(self.time), "name": self.name, "status": status}
        if self.message:
            shown |= {"warnings": [self.message]} if status == WARNING else {"message": self.message}
        shown["Advice"] = self.advice
        if self.children:
            shown["children"] = [each.wire() for each in self.children]
        return shown
