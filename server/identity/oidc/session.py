"""The login session behind a request to the OIDC provider, and the tokens that are derived from it."""

import hashlib
import hmac
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, cast

import orjson

from ....common.clock import Clock
from ....common.errors import NeedsLeader, PermissionDenied
from ....framework.accounts import IssuedInternal, StoresAccounts
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.prefix import PrefixView
from ...access.policy import ACL, Decision
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import ALIAS_METADATA, CREATOR, MFA, MOUNT, TokenEntry
from ...access.tokens.tokens import TokenStore
from ...mounts.mounts import Router
from ..accounts import PasskeyAuthMethod, login_alias
from ..mfa.enforcer import MfaEnforcer
from ..store import browsers
from ..store.records import Alias, Profile
from ..store.refresh_grants import RefreshGrant
from ..store.store import IdentityStore
from .records import Code

TOKEN_PATH_PREFIX = "oidc/provider/"  # not under an auth mount, so clients cannot create tokens with this path
_CHALLENGE_TTL_SECONDS: Final = 600
_MAX_TIMESTAMP_DIGITS: Final = 20
_MICROSECONDS_PER_SECOND: Final = 1_000_000


@dataclass
class ProviderTokens:
    """The provider's access to tokens. Those that it creates are batch tokens without policies or an entity."""

    _router: Router
    _tokens: TokenStore
    _identity: IdentityStore
    _mfa: MfaEnforcer
    _acl: Callable[[TokenEntry], Awaitable[ACL]]
    _clock: Clock

    async def login_token(self, req: CoreRequest, token: TokenEntry) -> TokenEntry:
        """Return the token that the user's login created: ``token`` or its oldest ancestor with the same entity.

        Creating a child token needs no credentials, so it must not count as a new login.
        """
        yielder = CooperativeYield()
        while token.parent:
            parent = await self._tokens.by_key(root_view(req), token.parent)
            if parent is None or parent.entity_id != token.entity_id:
                break
            token = parent
            await yielder.maybe_yield()
        return token

    def mount_without_mfa(self, login: TokenEntry) -> str:
        """Return the accessor of the auth mount if a token is from a login without a second factor, or else ""."""
        if MFA in login.extensions or login.path.startswith("auth/token/"):
            return ""
        match = self._router.match(login.path)  # A batch token outlives the move of its mount, and records that.
        return login.extensions.get(MOUNT) or (match[0].entry.accessor if match else "unknown")

    async def needs_mfa(self, req: CoreRequest, accessor: str, profile: Profile) -> bool:
        """Return whether a login through the result of ``mount_without_mfa`` would need a second factor now."""
        entry = next((mount.entry for mount in self._router if mount.entry.accessor == accessor), None)
        return bool(accessor) and await self._mfa.is_mandatory(req.namespace, entry, profile)

    async def can_add_factor_with_password(self, req: CoreRequest, user: Profile, accessors: Collection[str]) -> bool:
        """Return whether a login through one of these mounts would let its holder add a factor without proving one."""
        identity, view = self._identity, IntactView(root_view(req))
        has_factor = await identity.mfa.held_by(view, user.id) or await identity.passkeys.of(view, user.id)
        for mount in self._router:
            if mount.entry.accessor in accessors and (alias := user.aliases.get(mount.entry.accessor)):
                engine, storage = mount.engine, PrefixView(view, mount.prefix)
                if isinstance(engine, PasskeyAuthMethod) and await engine.is_passkey_only(storage, alias.name.lower()):
                    continue
                if not (has_factor and await self._mfa.required_enforcements(view, req.namespace, mount, user)):
                    return True
        return False

    async def alias_and_account(
        self, req: CoreRequest, code: Code, profile: Profile
    ) -> tuple[Alias, tuple[str, ...]] | None:
        """Return how the session behind a code logged in, or None if it, its mount or its alias no longer exists."""
        session = await self._tokens.by_key(root_view(req), code.session)
        match = self._router.match(session.path) if session else None
        if session is None or match is None or (alias := login_alias(match[0], profile, session)) is None:
            return None
        engine, internal = match[0].engine, IssuedInternal(session.internal, session.creation_time)
        return alias, engine.login_account(internal) if isinstance(engine, StoresAccounts) else ()

    async def source_token(self, req: CoreRequest, entity_id: str, without_mfa: str) -> str:
        """Return a batch token without permissions that is valid for as long as the caller's token is.

        It never leaves the server. A batch token and a token that this request has used up cannot be parents, so their
        own parent and expiry time stand in for them. A batch token from a login has no parent, so the result also
        records its auth mount, and the generation of the entity's access tokens. ``without_mfa`` is the result of
        ``mount_without_mfa``.
        """
        caller = req.caller
        extensions = {ALIAS_METADATA: caller.alias_metadata}
        extensions |= {name: caller.extensions[name] for name in (CREATOR, MOUNT) if caller.extensions.get(name)}
        generation = await self._identity.access_token_generations.current(root_view(req), entity_id)
        meta = {"entity_id": entity_id, "generation": generation, "without_mfa": without_mfa}
        entry = TokenEntry(
            type="batch", namespace=caller.namespace, parent=caller.key, extensions=extensions, meta=meta
        )
        if caller.type == "batch" or caller.num_uses < 0:
            entry = entry._replace(parent=caller.parent, expire_time=caller.expire_time)
        _, text = await self._tokens.create(root_view(req), entry)
        return text

    async def code_source(self, req: CoreRequest, code: Code) -> TokenEntry | None:
        """Return the token that stands for the login behind a code, or None if that has expired or was revoked."""
        return await self._tokens.lookup(root_view(req), code.source)

    async def access_token(
        self,
        req: CoreRequest,
        provider: str,
        source: TokenEntry,
        user: Profile,
        meta: Mapping[str, str],
        now: float,
        ttl: int,
    ) -> str:
        """Create a token with the parent and the creators of ``source``, and the alias metadata of ``user``."""
        entry = TokenEntry(
            namespace=req.namespace.token_id,
            path=token_path(provider),
            creation_time=now,
            creation_ttl=ttl,
            type="batch",
            parent=source.parent,
            extensions={**source.extensions, ALIAS_METADATA: user.alias_metadata},
            meta=meta,
        )
        _, text = await self._tokens.create(root_view(req), entry)
        return text

    async def has_disabled_creator(self, token: TokenEntry) -> bool:
        try:
            await self._acl(token)
        except PermissionDenied:
            return True
        return False

    async def has_login(self, req: CoreRequest, grant: RefreshGrant, user: Profile) -> bool:
        """Return whether the login behind a grant would still succeed, as far as the server can tell.

        That needs its alias, its mount, its user or role, and a second factor if one is required by now. This also
        rejects the grants that earlier releases issued for tokens that were not direct logins.
        """
        alias, account = user.entity.alias(grant.alias_id), grant.account
        mount = next((each for each in self._router if alias and each.entry.accessor == alias.mount_accessor), None)
        if mount is None or mount.point == "auth/token/":
            return False
        if not grant.has_mfa and await self._mfa.is_mandatory(req.namespace, mount.entry, user):
            if not req.mount.engine.context.active:
                raise NeedsLeader  # An earlier release records no second factor, so a new login there would not help.
            return False
        # Unlike isinstance, this caches its result for a protocol. The gate gets here on every request.
        if account and issubclass(type(mount.engine), StoresAccounts):
            engine = cast("StoresAccounts", mount.engine)
            return await engine.has_account(PrefixView(root_view(req), mount.prefix), account)
        return True

    async def browser_name(self, req: CoreRequest, code: Code) -> str:
        """Return ``TokenEntry.browser`` of the session behind a code."""
        session = await self._tokens.by_key(root_view(req), code.session)
        return session.browser if session else ""

    def has_browser_id(self, req: CoreRequest) -> bool:
        return browsers.browser_of(req) is not None

    async def claim_browser(self, req: CoreRequest) -> tuple[str, dict[str, str]]:
        """Return the ID of the caller's browser, and the response header that stores it."""
        browser = await browsers.claim_browser(req)
        return browser.id, browsers.BROWSER_COOKIE.header(".".join(browser))

    async def log_out_browser(self, req: CoreRequest) -> dict[str, str]:
        """Revoke the browser's logins to protected applications, and return the response header that deletes its ID."""
        await browsers.log_out_browser(req)
        # A request from another site lacks the cookie. Deleting it then would hide the logins from the next logout.
        return browsers.BROWSER_COOKIE.header("") if self.has_browser_id(req) else {}

    async def log_out_other_user(self, req: CoreRequest, token: TokenEntry) -> None:
        """Revoke the browser's logins to protected applications, unless they are those of the token's user."""
        await browsers.log_out_other_user(req, token.entity_id)

    def audit_as(self, req: CoreRequest, user: Profile, *, allowed: bool) -> None:
        """Name a user, and whether they are admitted, in the audit entries of a request that has no token."""
        if (record := req.logical_request.outcome.audit) is not None:
            token = TokenEntry(namespace=req.namespace.token_id, entity_id=user.id, display_name=user.name)
            record.set_user(token._replace(creation_time=self._clock.time()), Decision(allowed))

    def new_login_challenge(self, req: CoreRequest, request: Sequence[str]) -> str:
        """Return a signed timestamp for an authorization request. ``request`` has the values that identify the request.

        An application that sends ``prompt=login`` requires a login that happened after its request. The challenge
        records when the server first saw the request, without letting an unauthenticated caller write to storage.
        """
        return self._sign(req, request, str(int(self._clock.time() * _MICROSECONDS_PER_SECOND) + 1))

    def is_login_after_challenge(
        self, req: CoreRequest, request: Sequence[str], challenge: str, login: TokenEntry
    ) -> bool:
        """Return whether ``challenge`` is an unexpired challenge for this request, and is older than ``login``."""
        timestamp = challenge.partition(".")[0]
        if not (challenge.isascii() and timestamp.isdigit() and len(timestamp) <= _MAX_TIMESTAMP_DIGITS):
            return False
        issue_time = int(timestamp) / _MICROSECONDS_PER_SECOND
        return (
            hmac.compare_digest(challenge, self._sign(req, request, timestamp))
            and issue_time <= login.creation_time
            and self._clock.time() < issue_time + _CHALLENGE_TTL_SECONDS
        )

    def _sign(self, req: CoreRequest, request: Sequence[str], timestamp: str) -> str:
        """Return the timestamp with a MAC. The token store's keyed hash has a key that all nodes of a cluster share."""
        digest = hashlib.sha256(orjson.dumps([req.namespace.id, timestamp, *request])).hexdigest()
        return f"{timestamp}.{self._tokens.hash(f'oidc-login-challenge:{digest}')}"


def session_id(token_key: str) -> str:
    """Return the ``sid`` claim of the session whose token has this key."""
    return hashlib.sha256(f"sid:{token_key}".encode()).hexdigest()[:32]


def token_path(provider: str) -> str:
    """Return the creation path of a provider's access tokens, which marks them as such and names the provider."""
    return f"{TOKEN_PATH_PREFIX}{provider}/token"
