"""The ``token`` auth method: looks up, renews and revokes tokens. Its base classes create tokens and manage roles."""

from collections.abc import Awaitable, Callable
from functools import partial
from time import perf_counter
from typing import Annotated, Any

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest, MultipleErrors, PermissionDenied, existing
from ....common.formats.cidr import format_cidrs
from ....framework import Field, NoParams, Params, Response, list_, read, update
from ....framework.leniency import vault_would_reject
from ....framework.messages import tidying
from ....framework.metrics import Metrics
from ....framework.toolkit.limits import min_limit
from ....framework.wire import SECONDS, Wire, parse_token
from ....storage.transactions.prefix import PrefixView
from ..expiry.ttl import calculate_ttl
from ..handler_checks import uses_sudo
from ..requests.privileged import root_view
from ..requests.request import CoreRequest
from ..tokens import adopted
from ..tokens.tokens import BATCH_PREFIX, ROOT_PATH, TokenEntry
from .logins import Logins, build_auth_response
from .token_creation import TokenCreation
from .token_lookup import TokenLookup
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
    """Parse a token parameter. Raises PermissionDenied if it is not a string."""
    if not isinstance(raw, str):
        raise PermissionDenied("invalid token")
    return parse_token(raw)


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

    others: TokenLookup
    logins_of: Callable[[TokenEntry], Awaitable[Logins]]  # those of the token's own namespace
    metrics: Metrics
    start_tidy: Callable[[], bool]

    # Lookup

    @read("lookup")
    @update("lookup", writes=False)
    async def lookup(self, req: CoreRequest, p: TokenParams) -> dict[str, Any]:
        """Look up a token and its properties."""
        text = p.token or req.logical_request.token
        entry = req.token if text == req.logical_request.token else await self.others.by_value(req, text)
        if entry is None:
            raise PermissionDenied("bad token")
        return await self._describe(req, entry, text)

    @read("lookup-self", login_listener=True)
    @update("lookup-self", writes=False, login_listener=True)
    async def lookup_self(self, req: CoreRequest, p: TokenParams) -> dict[str, Any]:
        """Look up the calling token."""
        return await self._describe(req, req.caller, req.logical_request.token)

    @update("lookup-accessor", writes=False)
    async def lookup_accessor(self, req: CoreRequest, p: AccessorParams) -> dict[str, Any]:
        """Look up a token by its accessor. The response does not contain the token itself."""
        return await self._describe(req, await self.others.by_accessor(req, p.accessor), "")

    @list_("accessors", sudo=True)
    async def list_accessors(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the accessors of all tokens. They can be used to look up and revoke the tokens."""
        return {"keys": existing(await self.tokens.accessors(root_view(req), req.namespace))}

    async def _describe(self, req: CoreRequest, entry: TokenEntry, text: str) -> dict[str, Any]:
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
            data["namespace_path"] = self.routing.tree.of_token(entry).path
        if entry.bound_cidrs:
            data["bound_cidrs"] = format_cidrs(entry.bound_cidrs)
        if entry.entity_id and (extra_policies := await (await self.logins_of(entry)).identity_policies(req, entry)):
            data |= {"identity_policies": extra_policies, "external_namespace_policies": {}}
        return data

    # Renewal

    @update("renew")
    async def renew_token(self, req: CoreRequest, p: RenewParams) -> Response:
        """Renew a token, which extends its lifetime."""
        if not p.token:
            raise InvalidRequest("missing token ID")
        return await self._renew(req, await self.others.by_value(req, p.token), p.token, p.increment)

    @update("renew-self", login_listener=True)
    async def renew_self(self, req: CoreRequest, p: RenewParams) -> Response:
        """Renew the calling token."""
        # A token with limited uses was read before this transaction. Read it again to keep changes made since then.
        entry = req.caller if req.caller.type == "batch" else await self.tokens.by_key(root_view(req), req.caller.key)
        assert entry is not None  # the pipeline has found it in the same transaction
        return await self._renew(req, entry, req.logical_request.token, p.increment)

    @update("renew-accessor")
    async def renew_accessor(self, req: CoreRequest, p: RenewAccessorParams) -> Response:
        """Renew a token by its accessor."""
        return await self._renew(req, await self.others.by_accessor(req, p.accessor), "", p.increment)

    async def _renew(self, req: CoreRequest, entry: TokenEntry | None, text: str, increment: int) -> Response:
        """Renew a token within the limits of its role, mount and auth method. Raises InvalidRequest."""
        if entry is None:
            raise InvalidRequest("token not found")
        if entry.type == "batch":
            raise InvalidRequest("batch tokens cannot be renewed")
        if not entry.renewable:
            raise InvalidRequest("lease is not renewable")
        period, explicit_max = entry.period, entry.explicit_max_ttl
        logins = await self.logins_of(entry)
        if entry.role:
            role = await ROLES.get(PrefixView(root_view(req), logins.routing.router["auth/token/"].prefix), entry.role)
            if role is None:
                raise InvalidRequest(f'original token role "{entry.role}" could not be found, not renewing')
            period = min_limit(period, role.token_period)
            explicit_max = min_limit(explicit_max, role.token_explicit_max_ttl)
        now, began = self.clock.time(), perf_counter()
        if not entry.path.startswith("auth/token/"):
            entry, granted = await logins.renew_with_auth_method(req, entry, increment, now)
        else:
            _, maximum = logins.routing.ttls("auth/token/")
            granted = calculate_ttl(wanted=increment, default=entry.granted_ttl, system_max=maximum,
                         explicit_max=explicit_max, period=period, start=entry.creation_time, now=now)  # fmt: skip
        if granted.ttl <= 0:
            raise InvalidRequest("past the max TTL, cannot renew")
        entry = self.tokens.extend(root_view(req), entry, granted.ttl, now)
        self.metrics.observe("expire.renew-token", perf_counter() - began)
        auth = build_auth_response(req, entry, text, await logins.identity_policies(req, entry), granted.ttl)
        return Response(auth=auth, warnings=granted.warnings)

    # Revocation

    @update("revoke", revokes=True)
    async def revoke_token(self, req: CoreRequest, p: TokenParams) -> None:
        """Revoke a token and all its children."""
        if not p.token:
            raise InvalidRequest("missing token ID")
        vault_would_reject("token must not begin with white space", when=p.token[0].isspace() and "." in p.token)
        _reject_batch_token(p.token)
        if (entry := await self.others.by_value(req, p.token, live=False)) is not None:
            await self._revoke(req, entry)

    @update("revoke-self", login_listener=True)
    async def revoke_self(self, req: CoreRequest, p: NoParams) -> None:
        """Revoke the calling token and all its children."""
        _reject_batch_token(req.logical_request.token)
        await self._revoke(req, req.caller)

    @update("revoke-accessor", revokes=True)
    async def revoke_accessor(self, req: CoreRequest, p: AccessorParams) -> Response | None:
        """Revoke a token and all its children, by its accessor."""
        if not p.accessor:
            raise InvalidRequest(MultipleErrors("missing accessor").args[0])
        entry = self.others.accessible(req, await self.tokens.by_accessor(root_view(req), p.accessor, to_revoke=True))
        if entry is None:
            return Response(warnings=["No token found with this accessor"])
        await self._revoke(req, entry)
        return None

    @update("revoke-orphan", revokes=True)
    async def revoke_orphan(self, req: CoreRequest, p: TokenParams) -> None:
        """Revoke a token, and turn its children into orphans. Requires sudo."""
        if not uses_sudo(req):
            raise PermissionDenied
        if not p.token:
            raise InvalidRequest("missing token ID")
        _reject_batch_token(p.token)
        entry = await self.others.by_value(req, p.token, live=False)
        # The children of a token that is revoked but not deleted yet must not become valid again.
        is_valid = await self.tokens.unless_revoked(root_view(req), entry) is not None
        if entry is None or not await self._revoke(req, entry, spare_children=is_valid):
            raise InvalidRequest("token to revoke not found")

    @update("tidy", writes=False, node="active")
    async def tidy(self, req: CoreRequest, p: NoParams) -> Response:
        """Delete the remaining data of deleted tokens, in the background."""
        return tidying(self.start_tidy())

    async def _revoke(self, req: CoreRequest, entry: TokenEntry, *, spare_children: bool = False) -> bool:
        """Revoke a token, and return whether it existed.

        If its descendants do not all fit in the request's transaction, the response waits for the rest to be revoked.
        """
        tokens = self.tokens
        req.after_commit.append(partial(tokens.trees.wait_until_revoked, entry.key))
        return await tokens.trees.revoke(root_view(req), entry.key, orphan_children=spare_children)


def _reject_batch_token(text: str) -> None:
    if text.startswith((BATCH_PREFIX, adopted.BATCH_PREFIX)):
        raise InvalidRequest("batch tokens cannot be revoked")
