"""Shows the list of problems in the API, in status fields, in metrics and in events."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from itertools import groupby, islice
from typing import TYPE_CHECKING, Any, Protocol

from ....framework.clock import rfc3339
from ....framework.metrics import Metrics, Value, value
from ....framework.problem_kinds import KINDS
from ....framework.problems import Problem, Problems
from ...mounts.entry_names import EntryNames
from ...telemetry.logs.logs import mask_tokens

if TYPE_CHECKING:
    from ...namespaces.namespaces import Namespaces

_REFRESH_INTERVAL_SECONDS = 5.0
_MAX_LISTED_PER_KIND = 20
_KINDS_ABOUT_KEYS = ("storage_entry", "storage_incomplete")


class _Server(Protocol):
    namespaces: Namespaces | None


def entry_name(namespaces: Namespaces | None, key: str) -> str:
    """Describe a storage key to an operator, without reading the storage."""
    tenants = [] if namespaces is None else namespaces.tenants()
    mounts = [mount.entry for tenant in tenants for mount in tenant.router]
    return EntryNames([tenant.namespace for tenant in tenants], mounts).describe(key)


def status_fields(problems: Problems) -> dict[str, Any]:
    """Return the fields for unauthenticated status responses. They reveal no names, and a healthy node has none."""
    if not (counts := problems.counts()):
        return {}
    flags = {field: True for kind in counts if (field := KINDS[kind].status_field)}
    return {**flags, "problem_count": sum(counts.values())}


class ProblemReports:
    def __init__(self, server: _Server, problems: Problems, metrics: Metrics) -> None:
        self._server, self._problems = server, problems
        problems.subscribe(self._publish)
        metrics.gauges("problems", self._gauges)

    async def refresh_periodically(self) -> None:
        """Notice derived problems even if nobody reads the list, so that their events are sent."""
        while True:
            await asyncio.sleep(_REFRESH_INTERVAL_SECONDS)
            self._problems.refresh()

    def listing(self) -> dict[str, Any]:
        """Return the response of ``sys/problems``. Thousands of problems of one kind must not hide the others."""
        problems = self._problems.current()
        groups = groupby(problems, lambda problem: problem.kind)
        listed = [self._describe(problem) for _, group in groups for problem in islice(group, _MAX_LISTED_PER_KIND)]
        return {"problems": listed, "total": len(problems)}

    def _describe(self, problem: Problem) -> dict[str, str]:
        is_key = problem.kind in _KINDS_ABOUT_KEYS
        return {
            "kind": problem.kind,
            "title": KINDS[problem.kind].title,
            "subject": entry_name(self._server.namespaces, problem.subject) if is_key else problem.subject,
            "cause": mask_tokens(problem.cause),
            "since": rfc3339(int(problem.since)),
            "advice": problem.advice,
        }

    def _publish(self, problem: Problem, present: bool) -> None:
        if (namespaces := self._server.namespaces) is not None and namespaces.events.subscriptions:
            namespaces.events.publish_problem("problem" if present else "resolved", self._describe(problem))

    def _gauges(self) -> Iterator[Value]:
        counts, own_gauges = self._problems.counts(), Counter[str]()
        for name, kind in KINDS.items():
            yield value("core.problems", float(counts.get(name, 0)), kind=name)
            if kind.metric:
                own_gauges[kind.metric] += counts.get(name, 0)
        for metric, count in own_gauges.items():
            yield value(metric, float(count))
