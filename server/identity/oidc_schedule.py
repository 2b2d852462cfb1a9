"""The OIDC provider's entries in the expiry index. The provider itself is imported only when one is due."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from ...framework import View
from ...storage.store import Transaction
from ..access.expiry.expiry import Expiry
from ..mounts.mounts import Router
from ..mounts.route_groups import own_storage, route_group

if TYPE_CHECKING:
    from .oidc import OidcRoutes

ROTATION_KIND: Final = "oidc-key"
CODE_KIND: Final = "oidc-code"


def register(router: Router, expiry: Expiry) -> None:
    """Register the handlers that rotate keys and delete authorization codes."""

    def engine(txn: Transaction) -> tuple[OidcRoutes, View]:
        from .oidc import OidcRoutes

        mount = router["identity/"]
        return route_group(mount.engine, OidcRoutes), own_storage(mount, OidcRoutes.routes[0], txn)

    async def rotate(txn: Transaction, name: str) -> None:
        routes, view = engine(txn)
        if next_rotation := await routes.rotate_if_due(view, name):
            expiry.add(txn, next_rotation, ROTATION_KIND, name)

    async def delete_code(txn: Transaction, name: str) -> None:
        routes, view = engine(txn)
        routes.oidc.codes.delete(view, name)

    expiry.register(ROTATION_KIND, end=rotate)
    expiry.register(CODE_KIND, end=delete_code)
