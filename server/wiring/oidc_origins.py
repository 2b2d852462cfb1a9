"""Finds out whether a web page is that of an OIDC client, which may call the endpoints that it needs for a login."""

import re
from typing import Final

from ...common.errors import NotFound
from ..identity.oidc.routes import OidcRoutes
from ..mounts.route_groups import own_storage, route_group
from ..namespaces.namespaces import Namespaces

_CLIENT_ENDPOINT: Final = re.compile(
    r"identity/oidc/provider/(?P<provider>[^/]+)/(?:token|userinfo|\.well-known/(?:keys|openid-configuration))"
)


async def is_client_origin(namespaces: Namespaces, path: str, origin: str) -> bool:
    try:
        # The issuer URL names the namespace in its path, and a preflight request has no namespace header anyway.
        namespace, path = namespaces.tree.of_request("", path)
        tenant = await namespaces.tenant(namespace)
    except NotFound:
        return False
    endpoint, mount = _CLIENT_ENDPOINT.fullmatch(path), tenant.router.get("identity/")
    if endpoint is None or mount is None:
        return False
    storage = own_storage(mount, OidcRoutes.routes[0], tenant.store)
    return await route_group(mount.engine, OidcRoutes).is_client_origin(storage, endpoint["provider"], origin)
