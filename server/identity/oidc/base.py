"""Shared code of ``identity/oidc/``: records, issuer addresses, and the entity of the caller."""

from __future__ import annotations

import re
from typing import Annotated, Any

from ....framework import Context, Engine, Field, NoParams, Params, Response, View, list_, read
from ....framework.errors import InvalidRequest, NeedsLeader, existing
from ....framework.folder import Folder
from ....framework.storage import ReadView
from ...requests.request import CoreRequest
from ..records import Profile
from .records import Folders

_ISSUER = re.compile(r"https?://[A-Za-z0-9.\-_\[\]:]*[A-Za-z0-9\]]")
_USES = "oidc/use/"  # <key>/<roles or clients>/<name>: what signs with a named key

ISSUER_WARNING = (
    'If "issuer" is set explicitly, all tokens must be validated against that address, including those issued by '
    'secondary clusters. Setting issuer to "" will restore the default behavior of using the cluster\'s api_addr '
    "as the issuer."
)


class Name(Params):
    name: Annotated[str, Field("Name of the resource.")]


class Refusal(Exception):
    """An OAuth error (RFC 6749 section 5.2, RFC 6750 section 3). It is raised inside a handler, which returns it as an
    answer. Earlier writes of the request are therefore committed."""

    def __init__(self, error: str, description: str) -> None:
        super().__init__(description)
        self.error = error

    def response(self, status: int = 400, headers: dict[str, str] | None = None, **more: str) -> Response:
        data = {"error": self.error, "error_description": str(self), **more}
        return Response(data=data, bare=True, status=status, headers=headers or {})


class OidcEngine(Engine):
    """Base class of the routes in this folder. Each subclass adds the routes of one resource to the identity engine."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.oidc = Folders()

    async def identity(self, req: CoreRequest, entity_id: str) -> Profile | None:
        """The entity with this id, with its aliases and groups. None if it does not exist or is disabled."""
        profile = await req.tenant.identity.profile(req.tenant.store, entity_id)
        return None if profile is None or profile.entity.disabled else profile

    def _named(self, req: CoreRequest) -> Folder[Any]:
        """What is stored of the kind that the path names: ``oidc/KIND`` or ``oidc/KIND/NAME``."""
        folder: Folder[Any] = getattr(self.oidc, f"{req.path.split('/')[1]}s")
        return folder

    async def oidc_exists(self, req: CoreRequest, p: Name) -> bool:
        """Whether a write changes something, or creates it."""
        return await self._named(req).get(req.storage, p.name) is not None

    @read("oidc/assignment/{name}", "oidc/key/{name}", "oidc/role/{name}", "oidc/scope/{name}")
    async def read_oidc_settings(self, req: CoreRequest, p: Name) -> dict[str, Any]:
        """Read an assignment, a named key, a role for identity tokens, or a scope."""
        shown: dict[str, Any] = existing(await self._named(req).get(req.storage, p.name)).wire()
        return shown

    @list_("oidc/assignment", "oidc/key", "oidc/role", "oidc/scope")
    async def list_oidc_names(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the names of all assignments, named keys, roles for identity tokens, or scopes."""
        return {"keys": existing(await self._named(req).names(req.storage))}

    # Roles and clients that sign with a key

    def use(self, view: View, key: str, kind: str, name: str) -> None:
        view.put(f"{_USES}{key}/{kind}/{name}", b"")

    def unuse(self, view: View, key: str, kind: str, name: str) -> None:
        view.delete(f"{_USES}{key}/{kind}/{name}")

    async def users(self, view: ReadView, key: str, kind: str, limit: int = 0) -> list[str]:
        """The names of the ``roles`` or ``clients`` that sign with a key."""
        return await view.list(f"{_USES}{key}/{kind}/", limit=limit)

    async def used_keys(self, view: ReadView, kind: str) -> list[str]:
        """The named keys that are used by at least one role, or at least one client."""
        return [name for name in await self.oidc.keys.names(view) if await self.users(view, name, kind, 1)]


def check_issuer(issuer: str) -> None:
    if issuer and not _ISSUER.fullmatch(issuer):
        raise InvalidRequest(
            "invalid issuer, which must include only a scheme, host, and optional port (e.g. https://example.com:8200)"
        )


def address(req: CoreRequest, base: str, path: str, root: str = "v1") -> str:
    """The URL of a path in this mount. ``base`` is a configured issuer, or empty for the address of the active node.
    Other nodes must not name their own: a token is only valid with the issuer that it names."""
    if not base and not req.tenant.namespaces.active:
        raise NeedsLeader
    namespace = req.tenant.namespace.path.strip("/")
    middle = f"{root}/{namespace}/" if namespace else f"{root}/"
    return f"{(base or req.tenant.current.config.api_addr).rstrip('/')}/{middle}{req.mount_point}oidc{path}"


def check_unused(kind: str, name: str, kind_of_users: str, users: list[str]) -> None:
    """Raises InvalidRequest if something that is to be deleted still has ``users``."""
    if users:
        raise InvalidRequest(
            f'unable to delete {kind} "{name}" because it is currently referenced by these {kind_of_users}: '
            + ", ".join(users)
        )


def basic_claims(req: CoreRequest, issuer: str, subject: str, audience: str, now: float, ttl: int) -> dict[str, Any]:
    """The claims that all signed tokens have (RFC 7519 section 4.1)."""
    times = {"iat": int(now), "exp": int(now) + ttl}
    return {"iss": issuer, "namespace": req.tenant.namespace.id, "sub": subject, "aud": audience, **times}


def changes(p: Name) -> dict[str, Any]:
    """The parameters that a request sets, by name. Lists are sorted and have no duplicates."""
    given = {name: getattr(p, name) for name in p.given - {"name"}}
    return {name: tuple(sorted(set(value))) if isinstance(value, tuple) else value for name, value in given.items()}
