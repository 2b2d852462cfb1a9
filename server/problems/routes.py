"""``sys/problems``: everything that needs an operator's attention, and the paths that acknowledge a problem.

The list names secrets, roles and hosts of all namespaces, so it requires ``sudo`` in the root namespace.
"""

from collections.abc import Awaitable, Callable
from typing import Annotated, Any

from ...common.clock import rfc3339
from ...framework import Field, NoParams, Params, delete, read, update
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from .problems import ProblemReports


class DismissalParams(Params):
    checksum: Annotated[str, Field("Checksum of the list that you have read, so that no newer entry is lost.")] = ""


class ExpiryParams(Params):
    subject: Annotated[str, Field("Subject of the problem, which is the path of a secret or a certificate.")]


class ProblemRoutes(RouteGroup):
    reports: ProblemReports
    sends_notifications: Callable[[], bool]
    sends_heartbeat: Callable[[], bool]
    trust_system_time: Callable[[CoreRequest], float]
    clear_lost_writes: Callable[[], Awaitable[None]]
    release_hold: Callable[[], Awaitable[None]]
    abandoned_credentials: Callable[[], Awaitable[dict[str, Any]]]
    dismiss_abandoned: Callable[[str], Awaitable[None]]
    dismiss_expiry: Callable[[str], Awaitable[None]]

    @read("problems", sudo=True, node="this", denies_limited_tokens=True, not_in_vault=True)
    async def read_problems(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the current problems of this node, each with its cause, when it began, and what to do. Also show
        whether it sends notifications and a heartbeat.
        """
        channels = {"notifications": self.sends_notifications(), "heartbeat": self.sends_heartbeat()}
        return self.reports.listing() | channels

    @read("problems/active-node", sudo=True, node="active", denies_limited_tokens=True, not_in_vault=True)
    async def read_problems_of_active_node(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the current problems of the active node, which runs most background jobs."""
        return self.reports.listing()

    @read("problems/abandoned-credentials", sudo=True, not_in_vault=True)
    async def read_abandoned_credentials(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the credentials whose leases a restore or the deletion of a namespace or mount could not revoke."""
        return await self.abandoned_credentials()

    @delete("problems/abandoned-credentials", sudo=True, writes=False, not_in_vault=True)
    async def dismiss_abandoned_credentials(self, req: CoreRequest, p: DismissalParams) -> None:
        """Dismiss the problem about abandoned credentials. This does not revoke them."""
        await self.dismiss_abandoned(p.checksum)

    @delete("problems/expiry/{subject:path}", sudo=True, writes=False, node="active", not_in_vault=True)
    async def dismiss_expiry_problem(self, req: CoreRequest, p: ExpiryParams) -> None:
        """Dismiss the problem about an expiring secret or certificate. A secret is listed again if its date changes."""
        await self.dismiss_expiry(p.subject)

    @update("clock/confirm", sudo=True, not_in_vault=True)
    async def confirm_time(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Confirm that the system time of the active node is right, so that purges and rotations resume."""
        return {"time": rfc3339(int(self.trust_system_time(req)))}

    @delete("storage/lost-writes", sudo=True, writes=False, node="this", not_in_vault=True)
    async def acknowledge_lost_writes(self, req: CoreRequest, p: NoParams) -> None:
        """Acknowledge that writes may have been lost, so that this node stops warning about it."""
        await self.clear_lost_writes()

    @delete("storage/restore-hold", sudo=True, writes=False, node="active", not_in_vault=True)
    async def end_restore_hold(self, req: CoreRequest, p: NoParams) -> None:
        """Let a restored server resume expiry, rotations and snapshot schedules, even if its original is running."""
        await self.release_hold()
