"""``sys/intents``: operations in external systems that a request started, but neither completed nor rolled back."""

from __future__ import annotations

from typing import Annotated, Any

from ...framework import Field, NoParams, Params, delete, list_, update
from ...framework.errors import existing
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from ..namespaces.intents import Intents


class IntentId(Params):
    id: Annotated[str, Field("ID of the intent.")]


class IntentRoutes(RouteGroup):
    intents: Intents

    """Unfinished operations in external systems, left by failed requests or a crash.

    Engines recover them automatically. If an entry stays for long, its error shows why the recovery fails.
    """

    @list_("intents", sudo=True, in_namespaces=True)
    async def list_intents(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the unfinished operations, each with the error of its last recovery attempt."""
        intents = existing(await self.intents.all())
        return {
            "keys": [intent.id for intent in intents],
            "key_info": {intent.id: intent.describe() for intent in intents},
        }

    @update("intents/{id}/recover", sudo=True, writes=False, in_namespaces=True)
    async def recover_intent(self, req: CoreRequest, p: IntentId) -> None:
        """Roll back or complete an unfinished operation now."""
        await self.intents.recover(p.id)

    @delete("intents/{id}", sudo=True, in_namespaces=True)
    async def forget_intent(self, req: CoreRequest, p: IntentId) -> None:
        """Delete an intent without recovering it. Its effects in the external system may remain, and you must clean
        them up yourself.
        """
        await self.intents.discard(req, p.id)
