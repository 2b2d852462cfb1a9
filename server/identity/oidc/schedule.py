"""The OIDC provider's work outside requests. The provider itself is imported only when there is some."""

import re
from typing import TYPE_CHECKING, Final

from ....framework import View
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import Store, Transaction
from ...access.expiry.expiry import Expiry
from ...mounts.mounts import Router
from ...mounts.route_groups import own_storage, route_group

if TYPE_CHECKING:
    from .routes import OidcRoutes

ROTATION_KIND: Final = "oidc-key"
CODE_KIND: Final = "oidc-code"
NAMED_KEY: Final = re.compile(r"namespaces/[^/]+/identity/oidc/key/[^/]+")


def register(router: Router, expiry: Expiry) -> None:
    """Register the handlers that rotate keys and delete authorization codes."""

    def engine(txn: Transaction) -> tuple[OidcRoutes, View]:
        from .routes import OidcRoutes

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


async def replace_leaked_keys(store: Store) -> None:
    """Replace all key pairs of the named keys in all namespaces. Call this while the server serves no requests."""
    for namespace in await store.list("namespaces/"):
        folder = f"namespaces/{namespace}identity/oidc/key/"
        for name in await store.list(folder):
            # A damaged key verifies nothing, and the repair that brings it back replaces its pairs.
            if raw := await get_intact(store, folder + name):
                await store.change({folder + name: await with_new_pairs(raw)})


async def with_new_pairs(raw: bytes) -> bytes:
    """Return a stored named key with the same settings, but none of the same key pairs."""
    from .keys import without_leaked_pairs
    from .records import Key

    return (await without_leaked_pairs(Key.load(raw))).dump()
