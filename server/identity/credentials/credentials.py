"""The table of credentials: who can obtain each kind, and which events revoke it.

Code that changes a user's access reports an ``Event`` to ``CredentialRevoker``, and never selects credentials itself.
The tables in docs/details/revocation.md are generated from ``Event`` and ``KINDS``.
"""

# ruff: noqa: SLF001 - the table names private methods of a class in this module

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import field
from enum import Enum
from functools import partial
from typing import Final

from ....common.errors import StorageDamaged
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import View
from ....framework.toolkit.intact_reads import IntactView
from ....storage.prefix_deletion import delete_prefix
from ....storage.store import MAX_ATTEMPTS, Store
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...access.tokens import mount_generations
from ...access.tokens.entry import MOUNT, UNKNOWN_LOGIN, login_key
from ...access.tokens.generations import ALL_MOUNTS
from ...access.tokens.join_tokens import JOIN_TOKEN_PREFIX, revoke_join_tokens
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import MACHINE_CERTIFICATES, Namespace
from ...mounts.mounts import MountEntry
from ..mfa.changes import remove_factors, remove_passkeys_without_2fa
from ..mfa.status import TwoFactor
from ..store.records import Entity
from ..store.refresh_grants import SESSIONS_FOLDER, RefreshGrant
from ..store.store import IdentityStore
from .issued_join_codes import IssuedJoinCodes
from .machine_certificates import MachineCertificates
from .session_revocations import SessionRevocations
from .sessions import MAX_EXAMINED_TOKENS, REVOKE_PATH, Scope, Sessions, manageable_webhooks

_BATCH_SIZE: Final = 200  # tokens that one transaction revokes after a repair
_ANY: Final = {"accessor": "*"}
_UNCOUNTED_WARNING: Final = (
    f"The user has more than {MAX_EXAMINED_TOKENS:,} tokens, so not all sessions were counted. All of them are "
    "rejected from now on, and are deleted in the background."
)
_DAMAGED_ADVICE: Final = "Run: caveau operator verify"
_DAMAGED_LOGINS_WARNING: Final = (
    f"A record of former logins is damaged, so some of them or their sessions may have been missed. {_DAMAGED_ADVICE}"
)
_DAMAGED_TOKEN_WARNING: Final = f"A damaged token may remain, and a repair could make it valid. {_DAMAGED_ADVICE}"
_DAMAGED_CODES_WARNING: Final = (
    f"Unused join codes that the account has issued stay valid, because their list is damaged. {_DAMAGED_ADVICE}"
)
_DAMAGED_PASSKEYS_WARNING: Final = f"Any passkeys of the user were kept, because a record is damaged. {_DAMAGED_ADVICE}"
_NOTICE_TEMPLATE: Final = (
    "This does not revoke the orphan tokens, wrapping tokens, secret IDs, {} or logins that the account may "
    "have created, and the secrets that it has read stay known. After a theft, look for them in the audit log."
)
UNTRACKED_NOTICE: Final = _NOTICE_TEMPLATE.format("certificates")
"""Nothing records who created these, and past permissions are unknown, so every revocation of an account says this.
It is not a warning, because clients take those to mean that a step was skipped."""
MACHINE_NOTICE: Final = _NOTICE_TEMPLATE.format("certificates other than those from caveau sync,")


class Event(Enum):
    """Something that revokes credentials. The value is its name in the documentation, and what causes it."""

    LOGGED_OUT = "Logout", "One token is revoked, together with its child tokens."
    SESSIONS_REVOKED = "Revoke all sessions", "`caveau user revoke-sessions -all`, or **Log out all sessions**"
    PASSWORD_CHANGED = "Change password", "`caveau user change-password`, unless `-keep-sessions` is set"
    PASSWORD_RESET = "Reset password", "`caveau user reset-password`, or **Reset password**"
    LOST_PHONE = "Lost phone", "`caveau user lost-phone`, or **Lost phone**"
    MACHINE_REVOKED = "Revoke machine", "`caveau machine new-code -revoke`"
    PASSWORD_OVERWRITTEN = "Overwrite password", "`auth/userpass/users/NAME` gets a different password."
    ACCOUNT_DELETED = "Delete account", "A userpass user or an AppRole is deleted."
    ALIAS_REMOVED = "Remove alias", "An entity alias is deleted, renamed or moved to another entity."
    AUTH_DISABLED = "Disable auth method", "`caveau auth disable`"
    DISABLED = "Disable", "The entity is disabled."
    MERGED = "Merge", "The entity is merged into another entity."
    DELETED = "Delete entity", "The entity is deleted through the identity API."
    OFFBOARDED = "Offboard", "`caveau user offboard`, or **Delete** on the user's page"
    REPAIRED = "Repair", "`caveau operator repair -revoke-tokens` or `operator lockdown`, which apply to all users"


@record_class(slots=True)
class Revocation:
    """An event for one entity, in the transaction ``view``, and what it has revoked.

    ``mounts`` limits it to what was obtained through the auth mounts with these accessors. ``scopes`` has the sessions
    to revoke, and ``spared`` the hashes of those that stay valid. ``req`` is None only for events that need no
    permission. ``missed`` describes, by the kind of credential, what may remain because a record is damaged.
    """

    view: View
    entity: Entity
    mounts: Collection[str] | None
    req: CoreRequest | None = None
    is_own: bool = False
    scopes: Sequence[Scope] = ()
    spared: Collection[str] = ()
    keeps_batch: bool = False
    has_batch: bool = False  # whether ``keeps_batch`` may have left a token valid
    is_reported: bool = True  # whether a response reports the ``sessions``, which must then be counted
    sessions: int = 0
    warnings: list[str] = field(default_factory=list)
    missed: dict[str, str] = field(default_factory=dict)
    webhooks: list[str] = field(default_factory=list)  # see ``manageable_webhooks``

    @property
    def entity_ids(self) -> set[str]:
        """The user's current and former entities, for the credentials that do not record their login."""
        return {self.entity.id, *(scope.entity.id for scope in self.scopes)}

    @property
    def password_mounts(self) -> Collection[str] | None:
        """Like ``mounts``, for what depends on one password. An auth method reports only on its own accounts."""
        if self.req is not None and self.req.mount.entry.table == "auth":
            return {self.req.mount.entry.accessor}
        return self.mounts

    @property
    def root(self) -> View:
        """The whole store. Without a request, ``view`` already is that."""
        return self.view if self.req is None else root_view(self.req)

    def covers(self, mount_accessor: str) -> bool:
        return self.mounts is None or mount_accessor in self.mounts


@record_class(frozen=True, slots=True)
class Kind:
    """A kind of credential.

    The events in ``revoked_by`` call ``revoke``, except that a repair calls ``revoke_all`` or else deletes ``folder``.
    The events in ``invalid_after`` need no action, because they remove something on which the credential depends. Those
    in ``suspended_by`` do the same, but can be undone. ``folder`` is where each namespace stores the credentials.

    ``label`` is the plain name that a confirmation shows, which similar kinds share. With ``auth_type``, only an entity
    with a login of that auth method can have the credential.
    """

    name: str
    label: str
    obtained_by: str
    revoked_by: Collection[Event] = ()
    revoke: Callable[[CredentialRevoker, Revocation], Awaitable[None]] | None = None
    revoke_all: Callable[[Store, TokenStore, Sequence[str]], Awaitable[object]] | None = None
    folder: str = ""
    invalid_after: Collection[Event] = ()
    suspended_by: Collection[Event] = ()
    auth_type: str = ""


@record_class
class CredentialRevoker:
    """Applies events to the credentials of the entities in one namespace."""

    _namespace: Namespace
    _store: Store
    _tokens: TokenStore
    _identity: IdentityStore
    _sessions: Sessions
    _session_revocations: SessionRevocations
    _two_factor: TwoFactor
    _machine_certificates: MachineCertificates
    _webhooks_owned_by: Callable[[set[str]], list[str]]
    _disable_webhooks: Callable[[set[str]], Awaitable[None]]

    async def revoke(
        self,
        req: CoreRequest,
        event: Event,
        entity: Entity,
        mounts: Collection[str] | None = None,
        *,
        is_own: bool = False,
    ) -> Revocation:
        """Revoke the credentials of an entity that ``event`` revokes, in the request's transaction.

        An event that revokes sessions spares the caller's. It raises PermissionDenied unless the caller may use
        auth/token/revoke-accessor, or ``is_own`` says that the caller has proved to be the user.
        """
        r = Revocation(self._identity.view(req), entity, mounts, req, is_own)
        # Batch tokens have no accessor. The other events revoke them regardless, since an attacker may hold one.
        needs_any_accessor = event in (Event.SESSIONS_REVOKED, Event.MACHINE_REVOKED)
        if needs_any_accessor and not (is_own or Subrequests(req).may("update", REVOKE_PATH, _ANY)):
            r.keeps_batch = True
            r.warnings.append(f"Batch tokens were not revoked, because that requires {REVOKE_PATH} for any accessor.")
        if event in TOKEN.revoked_by:
            r.scopes = await self._sessions.scopes(req, entity, mounts, damaged := set[str]())
            if damaged:
                r.missed["login"] = _DAMAGED_LOGINS_WARNING
            r.spared = await self._sessions.of_caller(req, r.scopes)
        if r.keeps_batch:
            r.has_batch = await self._session_revocations.may_have_batch_tokens([scope.entity for scope in r.scopes])
        await self._apply(event, r)
        r.warnings += r.missed.values()
        return r

    async def revoke_for_deleted_entity(self, req: CoreRequest, entity: Entity) -> list[str]:
        """Return warnings like ``revoke_for_alias``. Nothing is spared, because no token works without its entity."""
        r = Revocation(
            self._identity.view(req), entity, None, req, scopes=[Scope(entity, ALL_MOUNTS)], is_reported=False
        )
        await self._apply(Event.DELETED, r)
        self._session_revocations.forget_batch_expiry(root_view(req), entity)
        return list(r.missed.values())

    async def revoke_for_merged_entity(self, req: CoreRequest, entity: Entity) -> None:
        """Revoke what a merge does not carry over. For a disabled entity, that is everything, as in an offboarding."""
        await self.revoke(req, Event.MERGED, entity)
        if entity.disabled:  # Its tokens, approvals and webhooks are only suspended, and would work for the target.
            scopes = [Scope(entity, ALL_MOUNTS)]
            r = Revocation(self._identity.view(req), entity, None, req, scopes=scopes, is_reported=False)
            await self._apply(Event.OFFBOARDED, r)

    async def revoke_for_account(
        self, req: CoreRequest, mount: MountEntry, name: str, role: str, *, loses_alias: bool
    ) -> list[str]:
        """Revoke the sessions of the login ``name``, except the caller's. ``role`` selects those of one AppRole.

        ``loses_alias`` says that the account behind the login's alias is deleted. Return warnings like
        ``revoke_for_alias``.
        """
        view, damaged = self._identity.view(req), set[str]()
        former = await self._sessions.former_scopes(view, mount.accessor, name, damaged)
        entities = await self._identity.entities_to_revoke(view, mount, name)
        current = [self._sessions.login_scope(entity, mount.accessor, name) for entity in entities]
        warnings = [_DAMAGED_LOGINS_WARNING] if damaged else []
        for scope in {scope.entity.id: scope for scope in (*former, *current)}.values():
            scopes = [scope._replace(role=role)]
            spared = await self._sessions.of_caller(req, scopes)
            r = Revocation(view, scope.entity, None, req, scopes=scopes, spared=spared, is_reported=False)
            if loses_alias and scope in current:
                await self._apply(Event.ACCOUNT_DELETED, r)
                warnings += r.missed.values()
            else:  # The entity keeps everything else.
                await self._revoke_sessions(r)
                await self._revoke_access_tokens(r)
        return warnings

    def webhooks_of(self, req: CoreRequest, entity: Entity) -> list[str]:
        """Return the enabled webhooks of an entity, like ``manageable_webhooks``."""
        return manageable_webhooks(req, self._webhooks_owned_by({entity.id, *entity.merged}))

    async def revoke_for_alias(self, req: CoreRequest, event: Event, name: str) -> list[str]:
        """Report an event for a user of the request's auth mount, which has authorized it.

        Return a warning for each kind of credential that may remain because a record is damaged.
        """
        view, accessor = self._identity.view(req), req.mount.entry.accessor
        if event is not Event.PASSWORD_CHANGED:
            for candidate in await self._identity.entities_to_revoke(view, req.mount.entry, name):
                await self.revoke(req, event, candidate, is_own=True)
            return []
        # This revokes sessions, which needs the entity's intact record.
        if (entity := await self._identity.entities.by_alias(view, accessor, name, req.mount.entry)) is not None:
            # Knowing one password gives no authority over the entity's other logins, such as those with an AppRole.
            return list((await self.revoke(req, event, entity, {accessor}, is_own=True)).missed.values())
        damaged = set[str]()
        if scopes := await self._sessions.former_scopes(view, accessor, name, damaged):
            r = Revocation(view, scopes[0].entity, (), req, True, scopes, await self._sessions.of_caller(req, scopes))
            await self._revoke_sessions(r)
            await self._revoke_access_tokens(r)
        return [_DAMAGED_LOGINS_WARNING] if damaged else []

    async def revoke_for_disabled_mount(self, accessor: str, view: View | None = None) -> None:
        """Revoke what was obtained through a disabled auth mount, so that restoring the mount does not revive it.

        Without the transaction ``view``, each entity gets its own transaction.
        """

        async def revoke_entity(txn: View, entity_id: str) -> None:
            if (entity := await self._identity.entities.get(txn, entity_id)) is not None:
                await self._apply(Event.AUTH_DISABLED, Revocation(txn, entity, {accessor}))

        await self._revoke_batch_tokens(accessor, view)
        for kind in KINDS:
            if Event.AUTH_DISABLED in kind.revoked_by:
                for holder in await self._store.list(self._namespace.prefix + kind.folder):
                    with suppress(StorageDamaged):  # one damaged entry must not keep the mount from being removed
                        if view is None:
                            await self._store.run(revoke_entity, MAX_ATTEMPTS, holder.removesuffix("/"))
                        else:
                            await revoke_entity(view, holder.removesuffix("/"))

    async def _revoke_batch_tokens(self, accessor: str, view: View | None) -> None:
        """Revoke the batch tokens of a disabled auth mount, and their leases."""
        prefix, tokens, yielder = self._namespace.prefix, self._tokens, CooperativeYield()
        repeat = partial(mount_generations.repeat_revocation, prefix=prefix, accessor=accessor)
        spared = await (self._store.run(repeat) if view is None else repeat(view))
        async for key in mount_generations.lease_parent_keys(self._store, prefix):
            lease_parent = await tokens.for_revocation(self._store, key)
            if lease_parent and lease_parent.extensions.get(MOUNT) == accessor and key != spared:
                revoke = partial(tokens.trees.revoke, key=key)
                await (self._store.run(revoke) if view is None else revoke(view))
            await yielder.maybe_yield()

    async def _apply(self, event: Event, revocation: Revocation) -> None:
        for kind in KINDS:
            if event in kind.revoked_by:
                assert kind.revoke is not None
                await kind.revoke(self, revocation)

    async def _revoke_sessions(self, r: Revocation) -> None:
        assert r.req is not None
        if not r.is_reported:
            for entity, points, login, role in r.scopes:
                await self._session_revocations.revoke(root_view(r.req), entity, points, r.spared, login, role)
                if r.req.logical_request.parent is None:  # Offboarding decides itself how long it waits.
                    r.req.after_commit.append(partial(self._session_revocations.delete_tokens_now, entity))
            return
        r.sessions, is_complete = await self._sessions.revoke_all(
            r.req, r.scopes, r.spared, is_own=r.is_own, keeps_batch=r.keeps_batch
        )
        if not is_complete:
            r.warnings.append(_DAMAGED_TOKEN_WARNING if r.keeps_batch else _UNCOUNTED_WARNING)

    async def _discard_pending_logins(self, r: Revocation) -> None:
        self._identity.login_generations.advance(r.view, r.entity.id)

    async def _revoke_refresh_tokens(self, r: Revocation) -> None:
        def is_revoked(grant: RefreshGrant) -> bool:
            alias = r.entity.alias(grant.alias_id)
            return grant.session not in r.spared and (alias is None or r.covers(alias.mount_accessor))

        await self._identity.refresh_grants.revoke(r.view, r.entity.id, is_revoked)

    async def _revoke_access_tokens(self, r: Revocation) -> None:
        for entity_id in r.entity_ids:
            self._identity.access_token_generations.advance(r.view, entity_id)

    async def _withdraw_invitation(self, r: Revocation) -> None:
        invitations, mounts = self._identity.invitations, r.password_mounts
        intact = IntactView(r.view)
        old = None if mounts is None else await invitations.get(intact, r.entity.id)
        if mounts is None or intact.skipped or (old and old.mount_accessor in mounts):
            invitations.delete(r.view, r.entity.id)

    async def _withdraw_issued_invitations(self, r: Revocation) -> None:
        for entity_id in r.entity_ids:
            self._identity.issuer_generations.advance(r.view, entity_id)

    async def _withdraw_approvals(self, r: Revocation) -> None:
        for entity_id in {*r.entity_ids, *r.entity.merged}:
            self._identity.approval_generations.advance(r.view, entity_id)

    async def _revoke_join_codes(self, r: Revocation) -> None:
        assert r.req is not None
        for entity_id in {*r.entity_ids, *r.entity.merged}:
            if not await IssuedJoinCodes(self._namespace, entity_id, self._tokens).revoke(root_view(r.req)):
                r.missed["join_codes"] = _DAMAGED_CODES_WARNING

    async def _revoke_join_tokens(self, r: Revocation) -> None:
        assert r.req is not None
        for entity_id in {*r.entity_ids, *r.entity.merged}:
            await revoke_join_tokens(root_view(r.req), entity_id)

    async def _revoke_certificates(self, r: Revocation) -> None:
        if warnings := await self._machine_certificates.revoke_certificates(r.root, r.entity.id, r.password_mounts):
            r.missed["certificates"] = " ".join(warnings)

    async def _release_certificate_names(self, r: Revocation) -> None:
        await self._machine_certificates.release_names(r.root, r.entity.id, r.password_mounts)

    async def _remove_factors(self, r: Revocation) -> None:
        assert r.req is not None
        await remove_factors(self._identity, r.req, r.entity.id)

    async def _remove_passkeys(self, r: Revocation) -> None:
        assert r.req is not None
        try:
            await remove_passkeys_without_2fa(self._identity, self._two_factor, r.req, r.entity.id, r.password_mounts)
        except StorageDamaged:  # The user may have 2FA.
            r.missed["passkeys"] = _DAMAGED_PASSKEYS_WARNING

    async def _revoke_webhooks(self, r: Revocation) -> None:
        assert r.req is not None
        owners = {r.entity.id, *r.entity.merged}  # a webhook keeps the ID that its owner had before a merge
        if r.mounts is not None:  # The entity's other logins keep their webhooks.
            logins = [login_key(a.mount_accessor, a.name) for a in r.entity.aliases if r.covers(a.mount_accessor)]
            owners = {f"{id_}/{key}" for id_ in owners for key in (*logins, UNKNOWN_LOGIN)}
        for entity, _, login, _ in r.scopes[1:]:  # see ``Webhook.logins``
            owners |= {f"{id_}/{key}" for id_ in (entity.id, *entity.merged) for key in (login, UNKNOWN_LOGIN)}
        for owner in owners:
            self._identity.webhook_generations.advance(r.view, owner)
        r.webhooks.extend(manageable_webhooks(r.req, self._webhooks_owned_by(owners)))
        # The generation stops them. They are disabled only after the commit, because an owner who keeps rewriting a
        # webhook would otherwise make the transaction fail.
        r.req.after_commit.append(partial(self._disable_webhooks, owners))


async def _revoke_all_tokens(store: Store, tokens: TokenStore, prefixes: Sequence[str]) -> None:
    async def revoke_batch(txn: View, keys: Sequence[str]) -> None:
        for key in keys:
            await tokens.trees.revoke(txn, key)

    for prefix in prefixes:
        after = ""
        while keys := await store.list(prefix + TOKEN.folder, after, _BATCH_SIZE):
            await store.run(revoke_batch, MAX_ATTEMPTS, keys)
            after = keys[-1]


_RECOVERY: Final = {Event.PASSWORD_RESET, Event.LOST_PHONE}
_THEFT: Final = {*_RECOVERY, Event.MACHINE_REVOKED}  # an attacker may have had the account
_ALL_SESSIONS: Final = {Event.SESSIONS_REVOKED, Event.PASSWORD_CHANGED, Event.ACCOUNT_DELETED, *_THEFT}
_LOGIN_REMOVED: Final = {Event.PASSWORD_OVERWRITTEN, Event.ALIAS_REMOVED}
_PASSWORD_REPLACED: Final = {Event.PASSWORD_CHANGED, Event.PASSWORD_OVERWRITTEN, Event.ACCOUNT_DELETED}
_LOGIN_SUSPENDED: Final = {Event.ALIAS_REMOVED, Event.AUTH_DISABLED, Event.DISABLED}
_DELETION: Final = {Event.DELETED, Event.OFFBOARDED}
_ID_REMOVED: Final = {*_DELETION, Event.MERGED}
_MACHINE_REMOVED: Final = {*_ID_REMOVED, Event.ACCOUNT_DELETED, Event.ALIAS_REMOVED, Event.AUTH_DISABLED}

TOKEN: Final = Kind(
    "Token, with its child tokens",
    "sessions",
    "A user who logs in",
    revoked_by={*_ALL_SESSIONS, *_DELETION, Event.REPAIRED},
    revoke=CredentialRevoker._revoke_sessions,
    revoke_all=_revoke_all_tokens,
    folder="sys/token/id/",
    invalid_after={Event.LOGGED_OUT, Event.AUTH_DISABLED},
    suspended_by={Event.DISABLED},
)
KINDS: Final = (
    TOKEN,
    Kind(
        "Batch token from a login",
        "sessions",
        "A user whose auth method issues batch tokens",
        revoked_by={Event.REPAIRED},
        revoke_all=lambda store, tokens, prefixes: tokens.revoke_batch_tokens(store, prefixes),
        invalid_after={*_ALL_SESSIONS, *_DELETION, Event.AUTH_DISABLED},
        suspended_by={Event.DISABLED},
    ),
    Kind(
        "Lease, such as a database login",
        "dynamic credentials",
        "A service token or its batch token, if their policies allow it",
        invalid_after={*TOKEN.revoked_by, Event.LOGGED_OUT, Event.AUTH_DISABLED},
    ),
    Kind(
        "Lease of a batch token from a login",
        "dynamic credentials",
        "A batch token whose policies allow it",
        invalid_after={*TOKEN.revoked_by, Event.AUTH_DISABLED},
    ),
    Kind(
        "Orphan token or wrapping token",
        "orphan and wrapping tokens",
        "A token whose policies allow it",
        invalid_after={Event.REPAIRED},
    ),
    Kind(
        "Login that waits for MFA",
        "unfinished logins",
        "A user who has passed the first factor",
        revoked_by={*_ALL_SESSIONS, *_LOGIN_REMOVED, *_ID_REMOVED, Event.DISABLED},
        revoke=CredentialRevoker._discard_pending_logins,
        invalid_after={Event.REPAIRED},  # it is kept in memory, and a repair needs a restart
        suspended_by={Event.AUTH_DISABLED},
    ),
    Kind(
        "OIDC authorization code",
        "unfinished logins",
        "A token with an entity that is assigned to the client",
        revoked_by={*_ALL_SESSIONS, Event.DISABLED},
        revoke=CredentialRevoker._revoke_access_tokens,
        invalid_after={*_ID_REMOVED, Event.LOGGED_OUT, Event.AUTH_DISABLED, Event.REPAIRED},
    ),
    Kind(
        "OIDC refresh token with its access tokens, or login to a protected application",
        "logins to applications",
        "An application that a direct login has authorized",
        revoked_by={*_ALL_SESSIONS, *_LOGIN_REMOVED, *_ID_REMOVED, Event.AUTH_DISABLED, Event.DISABLED, Event.REPAIRED},
        revoke=CredentialRevoker._revoke_refresh_tokens,
        folder="identity/refresh-grant/",
        invalid_after={Event.LOGGED_OUT},
    ),
    Kind(
        "OIDC access token without a refresh token",
        "logins to applications",
        "An application with an authorization code",
        revoked_by={*_ALL_SESSIONS, Event.DISABLED, Event.OFFBOARDED},
        revoke=CredentialRevoker._revoke_access_tokens,
        invalid_after={*_ID_REMOVED, Event.REPAIRED},
    ),
    Kind(
        "Invitation for the user",
        "their own invitation",
        "A caller who may set the user's password",
        revoked_by={*_RECOVERY, *_PASSWORD_REPLACED, *_ID_REMOVED, *_LOGIN_SUSPENDED, Event.REPAIRED},
        revoke=CredentialRevoker._withdraw_invitation,
        folder="identity/invitation/",
        auth_type="userpass",
    ),
    Kind(
        "Invitation that the user issued",
        "invitations for others",
        "A user who may set another user's password",
        revoked_by={*_THEFT, Event.DISABLED, Event.OFFBOARDED},
        revoke=CredentialRevoker._withdraw_issued_invitations,
        invalid_after={*_ID_REMOVED, Event.REPAIRED},
    ),
    Kind(
        "Approval that the user gave to a pending request",
        "approvals of pending requests",
        "A member of a group that the control group names",
        revoked_by={*_THEFT, Event.OFFBOARDED},
        revoke=CredentialRevoker._withdraw_approvals,
        invalid_after={Event.DELETED, Event.REPAIRED},
        suspended_by={Event.DISABLED},
    ),
    Kind(
        "Unused join code that the user issued",
        "join codes for others",
        "A user who may generate a machine's secret ID",
        revoked_by={*_THEFT, *_DELETION, Event.DISABLED},
        revoke=CredentialRevoker._revoke_join_codes,
        invalid_after={Event.REPAIRED},
    ),
    Kind(
        "Unused Raft join token that the user issued",
        "Raft join tokens",
        "A user with `sudo` on `sys/storage/raft/join-token`",
        revoked_by={*_THEFT, *_DELETION, Event.DISABLED, Event.REPAIRED},
        revoke=CredentialRevoker._revoke_join_tokens,
        revoke_all=lambda store, tokens, prefixes: delete_prefix(store, JOIN_TOKEN_PREFIX),
    ),
    Kind(
        "Passkey in place of a password",
        "logins with a passkey",
        "A direct login with the password or a current factor, or an invited user",
        invalid_after={*_RECOVERY, *_DELETION, *_PASSWORD_REPLACED},
        suspended_by=_LOGIN_SUSPENDED,
        auth_type="userpass",
    ),
    Kind(
        "Passkey of a user without 2FA, as a future second factor",
        "passkeys that are not second factors",
        "A direct login with the password, or an invited user",
        revoked_by={*_PASSWORD_REPLACED, Event.PASSWORD_RESET},
        revoke=CredentialRevoker._remove_passkeys,
        invalid_after={Event.LOST_PHONE, *_DELETION},
        auth_type="userpass",
    ),
    Kind(
        "Second factor: TOTP key, recovery code or passkey",
        "second factors",
        "A direct login with proof of a current factor, or an MFA administrator",
        revoked_by={Event.LOST_PHONE},
        revoke=CredentialRevoker._remove_factors,
        invalid_after=_DELETION,  # see Requirements.release_entity
        suspended_by={Event.DISABLED},
    ),
    Kind(
        "Webhook",
        "webhooks",
        "A token that may write the webhook and subscribe to its events",
        revoked_by={*_THEFT, Event.OFFBOARDED},
        revoke=CredentialRevoker._revoke_webhooks,
        invalid_after={Event.ACCOUNT_DELETED, Event.DELETED},
        suspended_by=_LOGIN_SUSPENDED,
    ),
    Kind(
        "Certificate of a machine",
        "TLS certificates",
        "A machine that has been given its names",
        revoked_by={*_MACHINE_REMOVED, Event.MACHINE_REVOKED, Event.DISABLED},
        revoke=CredentialRevoker._revoke_certificates,
        folder=MACHINE_CERTIFICATES,
        auth_type="approle",
    ),
    Kind(  # This follows the certificates, because it deletes their list.
        "Name for a machine's certificates",
        "DNS names",
        "A machine, from a user who may update its AppRole and use `sign-verbatim`",
        revoked_by=_MACHINE_REMOVED,
        revoke=CredentialRevoker._release_certificate_names,
        folder=MACHINE_CERTIFICATES,
        auth_type="approle",
    ),
    Kind(
        "ID token or identity token",
        "ID tokens",
        "An application with an authorization code, or a token with an entity",
    ),
    Kind(
        "AppRole secret ID that the user generated, or another certificate without a lease",
        "secret IDs and other certificates",
        "A token whose policies allow it",
    ),
)


async def revoke_after_repair(store: Store, tokens: TokenStore) -> None:
    """Revoke the credentials of all users, including those in namespaces whose record is damaged."""
    prefixes = [f"namespaces/{folder}" for folder in await store.list("namespaces/")]
    # Tokens come last, because revoking one reads its refresh tokens and their index, which may be damaged.
    for prefix in prefixes:
        await delete_prefix(store, prefix + SESSIONS_FOLDER)
    for kind in reversed(KINDS):
        if Event.REPAIRED not in kind.revoked_by:
            continue
        if kind.revoke_all is not None:
            await kind.revoke_all(store, tokens, prefixes)
        else:
            for prefix in prefixes:
                await delete_prefix(store, prefix + kind.folder)
