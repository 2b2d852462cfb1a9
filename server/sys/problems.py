"""``sys/problems``: everything that needs an operator's attention.

The list names secrets, roles and hosts of all namespaces, so it requires ``sudo`` in the root namespace.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from ...framework import NoParams, read
from ..access.requests.request import CoreRequest
from .base import CommonDependencies, SystemRoutes

if TYPE_CHECKING:
    from ..maintenance.problems.reports import ProblemReports


class Dependencies(CommonDependencies, Protocol):
    problem_reports: ProblemReports


class ProblemRoutes(SystemRoutes):
    server: Dependencies

    @read("problems", sudo=True, node="this", denies_limited_tokens=True)
    async def read_problems(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the current problems of this node, each with its cause, when it began, and what to do."""
        return self.server.problem_reports.listing()

    @read("problems/active-node", sudo=True, node="active", denies_limited_tokens=True)
    async def read_problems_of_active_node(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the current problems of the active node, which runs most background jobs."""
        return self.server.problem_reports.listing()
