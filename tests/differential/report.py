"""Reports the differences found by a replay, as a table and as agreement percentages."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import cache

from .compare import Difference
from .intended import INTENDED, Intended
from .replay import Observation
from .script import Case, Request
from .sweep import ABSENT, operations, with_mount_variable


@dataclass(slots=True)
class Report:
    """The results of a replay, with intended differences separated from unexplained ones.

    Two responses *agree* if their status, headers, keys, types and error messages are equal. A second, stricter measure
    also compares values.
    """

    observed: Sequence[Observation]
    intended: Sequence[Intended] = INTENDED
    unexplained: list[tuple[Observation, Difference]] = field(init=False)
    unused: list[Intended] = field(init=False)

    def __post_init__(self) -> None:
        used: set[Intended] = set()
        self.unexplained = []

        @cache
        def rows_for_aspect(aspect: str) -> list[Intended]:
            return [i for i in self.intended if re.fullmatch(i.aspect, aspect, re.DOTALL)]

        for observation in self.observed:
            for difference in observation.differences:
                matching = {
                    i for i in rows_for_aspect(difference.aspect) if i.explains(observation.request.line, difference)
                }
                used |= matching
                if not matching:
                    self.unexplained.append((observation, difference))
        self.unused = [i for i in self.intended if i not in used]

    @property
    def agreeing_outright(self) -> float:
        """The fraction of requests whose responses agree even without allowing for intended differences."""
        return 1 - sum(any(not d.is_value_difference for d in o.differences) for o in self.observed) / len(
            self.observed
        )

    def _disagreeing(self, *, values: bool) -> dict[int, Observation]:
        return {id(o): o for o, d in self.unexplained if values or not d.is_value_difference}

    @property
    def agreeing(self) -> float:
        """The fraction of requests whose responses agree except for intended differences."""
        return 1 - len(self._disagreeing(values=False)) / len(self.observed)

    @property
    def agreeing_in_values(self) -> float:
        """Like ``agreeing``, but JSON values must also be equal."""
        return 1 - len(self._disagreeing(values=True)) / len(self.observed)

    def summary(self) -> str:
        lines = [
            f"{len(self.observed)} requests: {self.agreeing_outright:.2%} agree outright, "
            f"{self.agreeing:.2%} but for intended differences, {self.agreeing_in_values:.2%} in values too"
        ]
        totals = Counter(o.case.area for o in self.observed)
        disagreements = Counter(o.case.area for o in self._disagreeing(values=False).values())
        lines += [
            f"  {area:16} {count:5} requests {1 - disagreements[area] / count:8.2%}"
            for area, count in sorted(totals.items())
        ]
        lines += [f"  matches nothing: {entry.reason} ({entry.aspect})" for entry in self.unused]
        return "\n".join(lines)

    def table(self, limit: int | None = None) -> str:
        """Format the unexplained differences, one per row and most frequent first, each with the first request that
        caused it.
        """
        rows: dict[Difference, list[Observation]] = defaultdict(list)
        for observation, difference in self.unexplained:
            rows[difference].append(observation)
        lines = [
            f"{len(observations):4} | {observations[0].case.area}: {observations[0].case.name}: "
            f"{observations[0].request.line[:120]}"
            f" | {difference.aspect} | ours: {difference.ours[:200]!r} | theirs: {difference.theirs[:200]!r}"
            for difference, observations in sorted(rows.items(), key=lambda r: (r[0].is_value_difference, -len(r[1])))
        ]
        omitted = len(lines) - limit if limit is not None and len(lines) > limit else 0
        return "\n".join([*lines[:limit], *([f"... {omitted} more rows"] if omitted else [])])


def uncovered_operations(cases: Iterable[Case]) -> list[str]:
    """Return Caveau's operations (``VERB path``) that no compared request in ``cases`` exercises."""
    covered = {_operation(request) for case in cases for request in case.requests if not request.setup}
    by_verb: dict[str, str] = defaultdict(str)
    for verb, path in covered:
        by_verb[verb] += f"{path}\n"
    return [
        f"{verb} {path}"
        for paths in operations().values()
        for path, entry in paths.items()
        for verb in entry["operations"]
        if not re.search(_pattern(path), by_verb[verb], re.MULTILINE)
    ]


def _operation(request: Request) -> tuple[str, str]:
    path, _, query = request.path.partition("?")
    flag = re.search(r"\b(list|scan)=(true|1)", query)
    verb = flag[1].upper() if flag else "POST" if request.verb == "PUT" else request.verb
    return verb, path.strip("/")


def _pattern(path: str) -> str:
    """Return a regular expression that matches lines with the paths that an OpenAPI path template covers."""
    return "^" + re.sub(r"\\\{\w+\\\}", r"[^?\\n]+", re.escape(with_mount_variable(path))) + "$"


def coverage(cases: Iterable[Case]) -> str:
    """Describe how many operations the cases cover, which they miss, and which Caveau does not implement."""
    cases = list(cases)
    total = sum(len(entry["operations"]) for paths in operations().values() for entry in paths.values())
    missing = uncovered_operations(cases)
    lines = [f"{total - len(missing)} of {total} operations are asked"]
    lines += [f"  never asked: {operation}" for operation in missing]
    lines += [f"  absent: {path}*: {reason}" for path, reason in ABSENT.items()]
    return "\n".join(lines)
