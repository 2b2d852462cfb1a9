"""The ``token`` auth method: looks up, renews and revokes tokens. Its base classes create tokens and manage roles."""

from __future__ import annotations

from functools import partial
from time import perf_counter
from typing import Annotated, Any

from ....framework import Field, NoParams, Params, Response, list_, read, update
from ....framework.clock import rfc3339
from ....framework.errors import InvalidRequest, MultipleErrors, PermissionDenied, existing
from ....framework.formats.cidr import format_cidrs
from ....framework.messages import tidying
from ....framework.toolkit.limits import min_limit
from ....framework.wire import SECONDS, Wire
from ..expiry.ttl import calculate_ttl
from ..requests.handler_checks import uses_sudo
from ..requests.subrequests import is_allowed_in_namespace
from ..tokens import adopted
from ..tokens.tokens import BATCH_PREFIX, ROOT_PATH, TokenEntry
from .logins import build_auth_response, identity_policies, renew_with_auth_method
from .scope import TokenRequest
from .token_creation import TokenCreation
from .token_roles import ROLES

_LOOKUP_FIELDS = (
    "accessor",
    "creation_ttl",
    "display_name",
    "entity_id",
    "explicit_max_ttl",
    "num_uses",
    "path",
    "policies",
    "renewable",
    "type",
)
_INCREMENT = Field("Requested TTL, counted from now. If 0, the previous TTL is used.", SECONDS)


def _parse_token(raw: Any) -> str:
    """Return a token parameter unchanged. Raises PermissionDenied if it is not a string."""
    if not isinstance(raw, str):
        raise PermissionDenied("invalid token")
    return raw


_TOKEN = Wire("string", {"type": "string"}, _parse_token, partial(_parse_token, None))


class TokenParams(Params):
    token: Annotated[str, Field("The token.", _TOKEN, sensitive=True)] = ""


class AccessorParams(Params):
    accessor: Annotated[str, Field("Accessor of the token.")] = ""


class RenewParams(TokenParams):
    increment: Annotated[int, _INCREMENT] = 0


class RenewAccessorParams(AccessorParams):
    increment: Annotated[int, _INCREMENT] = 0


class TokenAuth(TokenCreation):
    """Token-based credentials. All other auth methods also issue tokens that are managed here."""

    # Lookup

    @read("lookup")
    @update("lookup", writes=False)
    async def lookup(self, req: TokenRequest, p: TokenParams) -> dict[str, Any]:
        """Look up a token and its properties."""
        text = p.token or req.logical_request.token
        entry = req.token if text == req.logical_request.token else await _lookup_token(req, text)
        if entry is None:
            raise PermissionDenied("bad token")
        return await self._describe(req, entry, text)

    @read("lookup-self")
    @update("lookup-self", writes=False)
    async def lookup_self(self, req: TokenRequest, p: TokenParams) -> dict[str, Any]:
        """Look up the calling token."""
        return await self._describe(req, req.caller, req.logical_request.token)

    @update("lookup-accessor", writes=False)
    async def lookup_accessor(self, req: TokenRequest, p: AccessorParams) -> dict[str, Any]:
        """Look up a token by its accessor. The response does not contain the token itself."""
        return await self._describe(req, await token_by_accessor(req, p.accessor), "")

    @list_("accessors", sudo=True)
    async def list_accessors(self, req: TokenRequest, p: NoParams) -> dict[str, Any]:
        """List the accessors of all tokens. They can be used to look up and revoke the tokens."""
        return {"keys": existing(await req.tenant.tokens.accessors(req.root, req.tenant.namespace))}

    async def _describe(self, req: TokenRequest, entry: TokenEntry, text: str) -> dict[str, Any]:
        """Build the lookup response for a token. ``text`` is the client token, or empty if it must not be disclosed."""
        now = self.clock.time()
        data: dict[str, Any] = {name: getattr(entry, name) for name in _LOOKUP_FIELDS} | {
            "creation_time": int(entry.creation_time),
            "expire_time": rfc3339(entry.expire_time) if entry.expire_time else None,
            "id": text,
            "issue_time": rfc3339(entry.creation_time),
            "meta": entry.meta or None,
            "orphan": not entry.parent,
            "ttl": entry.ttl(now),
        }
        if entry.path == ROOT_PATH:
            del data["issue_time"], data["renewable"]  # these belong to a lease, which such tokens do not have
        if entry.last_renewal:
            data |= {"last_renewal": rfc3339(entry.last_renewal), "last_renewal_time": int(entry.last_renewal)}
        if entry.period:
            data["period"] = entry.period
        if entry.role:
            data["role"] = entry.role
        if entry.namespace:
            data["namespace_path"] = req.tenant.token_namespace(entry).path
        if entry.bound_cidrs:
            data["bound_cidrs"] = format_cidrs(entry.bound_cidrs)
        if extra_policies := await identity_policies(req, entry):
            data |= {"identity_policies": extra_policies, "external_namespace_policies": {}}
        return data

    # Renewal

    @update("renew")
    async def renew_token(self, req: TokenRequest, p: RenewParams) -> Response:
        """Renew a token, which extends its lifetime."""
        if not p.token:
            raise InvalidRequest("missing token ID")
        return await self._renew(req, await _lookup_token(req, p.token), p.token, p.increment)

    @update("renew-self")
    async def renew_self(self, req: TokenRequest, p: RenewParams) -> Response:
        """Renew the calling token."""
        # A token with limited uses was read before this transaction. Read it again to keep changes made since then.
        entry = req.caller if req.caller.type == "batch" else await req.tenant.tokens.by_key(req.root, req.caller.key)
        assert entry is not None  # the pipeline has found it in the same transaction
        return await self._renew(req, entry, req.logical_request.token, p.increment)

    @update("renew-accessor")
    async def renew_accessor(self, req: TokenRequest, p: RenewAccessorParams) -> Response:
        """Renew a token by its accessor."""
        return await self._renew(req, await token_by_accessor(req, p.accessor), "", p.increment)

    async def _renew(self, req: TokenRequest, entry: TokenEntry | None, text: str, increment: int) -> Response:
        """Renew a token within the limits of its role, mount and auth method. Raises InvalidRequest."""
        if entry is None:
            raise InvalidRequest("token not found")
        if entry.type == "batch":
            raise InvalidRequest("batch tokens cannot be renewed")
        if not entry.renewable:
            raise InvalidRequest("lease is not renewable")
        period, explicit_max = entry.period, entry.explicit_max_ttl
        token_tenant = await req.tenant.token_tenant(entry)
        if entry.role:
            role = await ROLES.get(token_tenant.storage(req.root, "auth/token/"), entry.role)
            if role is None:
                raise InvalidRequest(f'original token role "{entry.role}" could not be found, not renewing')
            period = min_limit(period, role.token_period)
            explicit_max = min_limit(explicit_max, role.token_explicit_max_ttl)
        now, began = self.clock.time(), perf_counter()
        if not entry.path.startswith("auth/token/"):
            entry, granted = await renew_with_auth_method(req, entry, increment, now)
        else:
            _, maximum = token_tenant.ttls("auth/token/")
            granted = calculate_ttl(wanted=increment, default=entry.granted_ttl, system_max=maximum,
                         explicit_max=explicit_max, period=period, start=entry.creation_time, now=now)  # fmt: skip
        if granted.ttl <= 0:
            raise InvalidRequest("past the max TTL, cannot renew")
        entry = req.tenant.tokens.extend(req.root, entry, granted.ttl, now)
        req.tenant.metrics.observe("expire.renew-token", perf_counter() - began)
        auth = build_auth_response(req, entry, text, await identity_policies(req, entry), granted.ttl)
        return Response(auth=auth, warnings=granted.warnings)

    # Revocation

    @update("revoke", revokes=True)
    async def revoke_token(self, req: TokenRequest, p: TokenParams) -> None:
        """Revoke a token and all its children."""
        if not p.token:
            raise InvalidRequest("missing token ID")
        _reject_batch_token(p.token)
        if (entry := await _lookup_token(req, p.token, live=False)) is not None:
            await _revoke(req, entry)

    @update("revoke-self")
    async def revoke_self(self, req: TokenRequest, p: NoParams) -> None:
        """Revoke the calling token and all its children."""
        _reject_batch_token(req.logical_request.token)
        await _revoke(req, req.caller)

    @update("revoke-accessor", revokes=True)
    async def revoke_accessor(self, req: TokenRequest, p: AccessorParams) -> Response | None:
        """Revoke a token and all its children, by its accessor."""
        if not p.accessor:
            raise InvalidRequest(MultipleErrors("missing accessor").args[0])
        entry = _accessible_token(req, await req.tenant.tokens.by_accessor(req.root, p.accessor, to_revoke=True))
        if entry is None:
            return Response(warnings=["No token found with this accessor"])
        await _revoke(req, entry)
        return None

    @update("revoke-orphan", revokes=True)
    async def revoke_orphan(self, req: TokenRequest, p: TokenParams) -> None:
        """Revoke a token, and turn its children into orphans. Requires sudo."""
        if not uses_sudo(req):
            raise PermissionDenied
        if not p.token:
            raise InvalidRequest("missing token ID")
        _reject_batch_token(p.token)
        entry = await _lookup_token(req, p.token, live=False)
        # The children of a token that is revoked but not deleted yet must not become valid again.
        is_valid = await req.tenant.tokens.unless_revoked(req.root, entry) is not None
        if entry is None or not await _revoke(req, entry, spare_children=is_valid):
            raise InvalidRequest("token to revoke not found")

    @update("tidy", writes=False, node="active")
    async def tidy(self, req: TokenRequest, p: NoParams) -> Response:
        """Delete the remaining data of deleted tokens, in the background."""
        return tidying(req.tenant.tidy("tokens"))


async def token_by_accessor(req: TokenRequest, accessor: str) -> TokenEntry:
    """Return the valid token with this accessor, if the caller may access it.

    Raises InvalidRequest or PermissionDenied.
    """
    if not accessor:
        raise MultipleErrors("missing accessor")
    entry = _accessible_token(req, await req.tenant.tokens.by_accessor(req.root, accessor))
    if entry is None:
        raise MultipleErrors("invalid accessor")
    return entry


async def _lookup_token(req: TokenRequest, text: str, *, live: bool = True) -> TokenEntry | None:
    """Look up a token by its value, if the caller may access it. With ``live``, return only valid tokens.

    Raises PermissionDenied.
    """
    tokens = req.tenant.tokens
    return _accessible_token(
        req, await (tokens.lookup(req.root, text) if live else tokens.for_revocation(req.root, tokens.hash(text)))
    )


def _accessible_token(req: TokenRequest, entry: TokenEntry | None) -> TokenEntry | None:
    """Return ``entry`` if it belongs to the request's namespace or a descendant, otherwise None.

    Raises PermissionDenied if the caller's policies do not allow the same request in the token's namespace.
    """
    if entry is None or not req.tenant.contains_token(entry):
        return None
    namespace = req.tenant.token_namespace(entry).path
    if not is_allowed_in_namespace(req, namespace):
        raise PermissionDenied(hint=f"the token belongs to {namespace}, where your policies do not allow this")
    return entry


async def _revoke(req: TokenRequest, entry: TokenEntry, *, spare_children: bool = False) -> bool:
    """Revoke a token, and return whether it existed.

    If its descendants do not all fit in the request's transaction, the response waits for the rest to be revoked.
    """
    tokens = req.tenant.tokens
    req.after_commit.append(partial(tokens.trees.wait_until_revoked, entry.key))
    return await tokens.trees.revoke(req.root, entry.key, orphan_children=spare_children)


def _reject_batch_token(text: str) -> None:
    if text.startswith((BATCH_PREFIX, adopted.BATCH_PREFIX)):
        raise InvalidRequest("batch tokens cannot be revoked")
