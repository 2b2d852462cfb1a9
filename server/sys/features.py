"""Vault's feature endpoints, which have fixed responses here: ``sys/activation-flags``, ``sys/experiments`` and
``sys/well-known``.
"""

from typing import Annotated, Any

from ...common.errors import NotFound
from ...framework import Field, NoParams, Params, list_, read, update
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup

_DEDUPLICATION = "force-identity-deduplication"
_ACTIVATED = {"activated": [_DEDUPLICATION]}


class LabelParams(Params):
    label: Annotated[str, Field("The label of a path below /.well-known/.")]


class FeatureRoutes(RouteGroup):
    @read("activation-flags", node="any")
    async def activated_features(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the features that have been activated."""
        return _ACTIVATED

    @update(f"activation-flags/{_DEDUPLICATION}/activate", writes=False, node="any")
    async def activate_deduplication(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Enforce unique names for entities and groups. This server always does, so the request has no effect."""
        return _ACTIVATED

    @read("experiments", node="any")
    async def experiments(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the experimental features. There are none."""
        return {"available": [], "enabled": []}

    @read("well-known", node="any")
    async def well_known(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the mounts that serve paths under /.well-known/. No engine on this server has such paths."""
        return {}

    @list_("well-known", node="any")
    async def well_known_labels(self, req: CoreRequest, p: NoParams) -> None:
        """List the labels of paths under /.well-known/."""
        raise NotFound("")

    @read("well-known/{label}", node="any")
    async def well_known_label(self, req: CoreRequest, p: LabelParams) -> None:
        """Read which mount serves a path under /.well-known/."""
        raise NotFound("")
