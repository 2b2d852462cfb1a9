"""``sys/intents``: operations in external systems that a request started, but neither completed nor rolled back."""

from collections.abc import Awaitable, Callable
from typing import Annotated, Any

from ...common.errors import existing
from ...framework import Field, NoParams, Params, delete, list_, update
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup


class IntentId(Params):
    id: Annotated[str, Field("ID of the intent.")]


class IntentRoutes(RouteGroup):
    """Unfinished operations in external systems, left by failed requests or a crash.

    Engines recover them automatically. If an entry stays for long, its error shows why the recovery fails.
    """

    describe_intents: Callable[[], Awaitable[dict[str, dict[str, Any]]]]
    recover_now: Callable[[str], Awaitable[None]]
    discard: Callable[[CoreRequest, str], Awaitable[None]]

    @list_("intents", sudo=True, in_namespaces=True, not_in_vault=True)
    async def list_intents(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the unfinished operations, each with the error of its last recovery attempt."""
        intents = existing(await self.describe_intents())
        return {"keys": list(intents), "key_info": intents}

    @update("intents/{id}/recover", sudo=True, writes=False, in_namespaces=True, not_in_vault=True)
    async def recover_intent(self, req: CoreRequest, p: IntentId) -> None:
        """Roll back or complete an unfinished operation now."""
        await self.recover_now(p.id)

    @delete("intents/{id}", sudo=True, in_namespaces=True, not_in_vault=True)
    async def forget_intent(self, req: CoreRequest, p: IntentId) -> None:
        """Delete an intent without recovering it. Its effects in the external system may remain, and you must clean
        them up yourself.
        """
        await self.discard(req, p.id)
