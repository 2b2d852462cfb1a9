"""The result of a check."""

from collections.abc import Iterator
from dataclasses import field
from typing import Any

from ....common.clock import rfc3339, system_time
from ....common.records import record_class

OK, WARNING, ERROR, SKIPPED = "ok", "warn", "error", "skipped"
_SEVERITY_ORDER = (SKIPPED, OK, WARNING, ERROR)


@record_class(slots=True)
class Check:
    """The result of a check and its sub-checks. ``advice`` tells the operator what to do.

    An ``advisory`` check is shown, but affects neither its parent's status nor the exit code.
    """

    name: str
    status: str = OK
    message: str = ""
    advice: str = ""
    children: list[Check] = field(default_factory=list)
    time: float = field(default_factory=system_time)
    advisory: bool = False

    def add(self, name: str, status: str = OK, message: str = "", advice: str = "") -> Check:
        child = Check(name, status, message, advice)
        self.children.append(child)
        return child

    @property
    def worst(self) -> str:
        """The most severe status of this check and its sub-checks, ignoring advisory ones."""
        return max(
            (self.status, *(child.worst for child in self.children if not child.advisory)), key=_SEVERITY_ORDER.index
        )

    def walk(self, depth: int = 0) -> Iterator[tuple[int, Check]]:
        """Yield this check and all its descendants depth first, each with its depth."""
        yield depth, self
        for child in self.children:
            yield from child.walk(depth + 1)

    def wire(self) -> dict[str, Any]:
        """Return the check in the format of ``-format=json``."""
        status = self.worst
        output: dict[str, Any] = {"time": rfc3339(self.time), "name": self.name, "status": status}
        if self.message:
            output |= {"warnings": [self.message]} if status == WARNING else {"message": self.message}
        output["Advice"] = self.advice
        if self.children:
            output["children"] = [child.wire() for child in self.children]
        return output
