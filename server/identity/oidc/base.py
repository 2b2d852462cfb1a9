"""Code that the ``identity/oidc/`` routes share: record access, issuer URLs, and entity lookup."""

import re
from collections.abc import Callable
from typing import Annotated, Any, override

from ....common.errors import InvalidRequest, NeedsLeader, existing
from ....framework import Field, NoParams, Params, Response, View, list_, read
from ....framework.storage import ReadView
from ....framework.toolkit.folder import Folder
from ...access.namespaces.routing import RoutingTable
from ...access.requests.area import Schedule
from ...access.requests.request import CoreRequest
from ...mounts.route_groups import RouteGroup
from ..store.records import Profile
from ..store.store import IdentityStore
from .protected_addresses import host_of
from .records import OidcCollections, Provider
from .session import ProviderTokens

_ISSUER_PATTERN = re.compile(r"https?://[A-Za-z0-9.\-_\[\]:]*[A-Za-z0-9\]]")
# <key>/<roles or clients>/<name>: indexes the roles and clients that sign with a named key
_KEY_REFERENCE_PREFIX = "oidc/use/"

ISSUER_WARNING = (
    'If "issuer" is set explicitly, all tokens must be validated against that address, including those issued by '
    'secondary clusters. Setting issuer to "" will restore the default behavior of using the cluster\'s api_addr '
    "as the issuer."
)


class Name(Params):
    name: Annotated[str, Field("Name of the resource.")]


class OAuthError(Exception):
    """An OAuth error (RFC 6749 section 5.2, RFC 6750 section 3).

    The handler catches it and returns it as a response, so the request's earlier writes are still committed.
    """

    def __init__(self, error: str, description: str) -> None:
        super().__init__(description)
        self.error = error

    def response(
        self, status: int = 400, headers: dict[str, str] | None = None, fields: dict[str, str] | None = None
    ) -> Response:
        data = {"error": self.error, "error_description": str(self), **(fields or {})}
        return Response(data=data, bare=True, status=status, headers=headers or {})


class OidcEngine(RouteGroup):
    """Base class of the routes in this package. Each subclass adds the routes of one resource to ``OidcRoutes``."""

    routing: RoutingTable
    identity: IdentityStore
    tokens: ProviderTokens
    rotations: Schedule
    code_deletions: Schedule
    public_url: Callable[[], str]
    address_instance: Callable[[], str]
    api_addr: Callable[[], str]

    @override
    def __post_init__(self) -> None:
        super().__post_init__()
        self.oidc = OidcCollections()

    async def enabled_profile(self, entity_id: str) -> Profile | None:
        """Return an entity with its aliases and groups, or None if it does not exist or is disabled."""
        profile = await self.identity.profile(self.identity.area.committed, entity_id)
        return None if profile is None or profile.entity.disabled else profile

    def _collection_for_path(self, req: CoreRequest) -> Folder[Any]:
        folder: Folder[Any] = getattr(self.oidc, f"{req.path.split('/')[1]}s")
        return folder

    async def oidc_exists(self, req: CoreRequest, p: Name) -> bool:
        """Return whether the named resource exists, which determines whether a write is an update or a create."""
        return await self._collection_for_path(req).get(req.storage, p.name) is not None

    @read("oidc/assignment/{name}", "oidc/key/{name}", "oidc/role/{name}", "oidc/scope/{name}")
    async def read_oidc_settings(self, req: CoreRequest, p: Name) -> dict[str, Any]:
        """Read an assignment, a named key, a role for identity tokens, or a scope."""
        data: dict[str, Any] = existing(await self._collection_for_path(req).get(req.storage, p.name)).wire()
        return data

    @list_("oidc/assignment", "oidc/key", "oidc/role", "oidc/scope")
    async def list_oidc_names(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the names of all assignments, named keys, roles for identity tokens, or scopes."""
        return {"keys": existing(await self._collection_for_path(req).names(req.storage))}

    def oidc_url(self, req: CoreRequest, base: str, path: str, root: str = "v1") -> str:
        """Return the external URL of an OIDC path in this mount. ``base`` is the configured issuer. It defaults to the
        public address, and then to the active node's address.

        Raises NeedsLeader in the last case on any other node. Such a node must not use its own address, because a token
        is only valid for the issuer that it names.
        """
        base = base or self.public_url()
        if not base and not self.context.active:
            raise NeedsLeader
        namespace = req.namespace.path.strip("/")
        middle = f"{root}/{namespace}/" if namespace else f"{root}/"
        return f"{(base or self.api_addr()).rstrip('/')}/{middle}{req.mount_point}oidc{path}"

    def login_host(self, req: CoreRequest, provider: Provider) -> str:
        """Return the host name at which browsers log in through a provider. Raises NeedsLeader, like ``oidc_url``."""
        return host_of(provider.issuer or self.public_url() or self.oidc_url(req, "", ""))

    def login_site(self, login_host: str, provider: Provider) -> str:
        """Return a value that changes with the login host, and never returns to an earlier one.

        It begins with ``@`` unless the host has been changed through the API since the upgrade from 0.11.0.
        """
        return f"{self.address_instance()}{provider.instance}@{login_host}"

    # Roles and clients that sign with a key

    def add_key_reference(self, view: View, key: str, kind: str, name: str) -> None:
        """Record that the role or client ``name`` signs with a named key."""
        view.put(f"{_KEY_REFERENCE_PREFIX}{key}/{kind}/{name}", b"")

    def remove_key_reference(self, view: View, key: str, kind: str, name: str) -> None:
        """Record that the role or client ``name`` no longer signs with a named key."""
        view.delete(f"{_KEY_REFERENCE_PREFIX}{key}/{kind}/{name}")

    async def key_references(self, view: ReadView, key: str, kind: str, limit: int = 0) -> list[str]:
        """Return the names of the ``roles`` or ``clients`` (depending on ``kind``) that sign with a named key."""
        return await view.list(f"{_KEY_REFERENCE_PREFIX}{key}/{kind}/", limit=limit)

    async def used_keys(self, view: ReadView, kind: str) -> list[str]:
        """Return the named keys that at least one of the ``roles`` or ``clients`` (depending on ``kind``) signs
        with.
        """
        return [name for name in await self.oidc.keys.names(view) if await self.key_references(view, name, kind, 1)]


def check_issuer(issuer: str) -> None:
    """Raise InvalidRequest unless ``issuer`` is empty or consists of only a scheme, a host and an optional port."""
    if issuer and not _ISSUER_PATTERN.fullmatch(issuer):
        raise InvalidRequest(
            "invalid issuer, which must include only a scheme, host, and optional port (e.g. https://example.com:8200)"
        )


def check_unused(kind: str, name: str, referrer_kind: str, referrers: list[str]) -> None:
    """Raise InvalidRequest if a resource that is about to be deleted is still referenced by ``referrers``."""
    if referrers:
        raise InvalidRequest(
            f'unable to delete {kind} "{name}" because it is currently referenced by these {referrer_kind}: '
            + ", ".join(referrers)
        )


def basic_claims(req: CoreRequest, issuer: str, subject: str, audience: str, now: float, ttl: int) -> dict[str, Any]:
    """Return the claims that every signed token has (RFC 7519 section 4.1)."""
    times = {"iat": int(now), "exp": int(now) + ttl}
    return {"iss": issuer, "namespace": req.namespace.id, "sub": subject, "aud": audience, **times}


def requested_changes(p: Name) -> dict[str, Any]:
    """Return the parameters that a request sets, except ``name``. Lists are sorted and deduplicated."""
    values = {name: getattr(p, name) for name in p.given - {"name"}}
    return {name: tuple(sorted(set(value))) if isinstance(value, tuple) else value for name, value in values.items()}
