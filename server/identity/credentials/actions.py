"""How each kind of credential is revoked. The table in ``kinds`` decides when."""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import field
from functools import partial
from typing import Final

from ....common.errors import StorageDamaged
from ....common.records import record_class
from ....framework.storage import View
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.store import MAX_ATTEMPTS, Store
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import UNKNOWN_LOGIN, login_key
from ...access.tokens.join_tokens import revoke_join_tokens
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import Namespace
from ..mfa.changes import remove_factors, remove_passkeys_without_2fa
from ..mfa.status import TwoFactor
from ..store.records import Entity
from ..store.refresh_grants import RefreshGrant
from ..store.store import IdentityStore
from .issued_join_codes import IssuedJoinCodes
from .machine_certificates import MachineCertificates
from .session_revocations import SessionRevocations
from .sessions import MAX_EXAMINED_TOKENS, Scope, Sessions, manageable_webhooks

TOKEN_FOLDER: Final = "sys/token/id/"
_BATCH_SIZE: Final = 200  # tokens that one transaction revokes after a repair
_UNCOUNTED_WARNING: Final = (
    f"The user has more than {MAX_EXAMINED_TOKENS:,} tokens, so not all sessions were counted. All of them are "
    "rejected from now on, and are deleted in the background."
)
DAMAGED_ADVICE: Final = "Run: caveau operator verify"
_DAMAGED_TOKEN_WARNING: Final = f"A damaged token may remain, and a repair could make it valid. {DAMAGED_ADVICE}"
_DAMAGED_CODES_WARNING: Final = (
    f"Unused join codes that the account has issued stay valid, because their list is damaged. {DAMAGED_ADVICE}"
)
_DAMAGED_PASSKEYS_WARNING: Final = f"Any passkeys of the user were kept, because a record is damaged. {DAMAGED_ADVICE}"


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


@record_class
class RevocationActions:
    """Each method revokes one kind of credential of an entity in this namespace."""

    _namespace: Namespace
    _tokens: TokenStore
    _identity: IdentityStore
    _sessions: Sessions
    _session_revocations: SessionRevocations
    _two_factor: TwoFactor
    _machine_certificates: MachineCertificates
    webhooks_owned_by: Callable[[set[str]], list[str]]
    _disable_webhooks: Callable[[set[str]], Awaitable[None]]

    async def revoke_sessions(self, r: Revocation) -> None:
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

    async def discard_pending_logins(self, r: Revocation) -> None:
        self._identity.login_generations.advance(r.view, r.entity.id)

    async def revoke_refresh_tokens(self, r: Revocation) -> None:
        def is_revoked(grant: RefreshGrant) -> bool:
            alias = r.entity.alias(grant.alias_id)
            return grant.session not in r.spared and (alias is None or r.covers(alias.mount_accessor))

        await self._identity.refresh_grants.revoke(r.view, r.entity.id, is_revoked)

    async def revoke_access_tokens(self, r: Revocation) -> None:
        for entity_id in r.entity_ids:
            self._identity.access_token_generations.advance(r.view, entity_id)

    async def withdraw_invitation(self, r: Revocation) -> None:
        invitations, mounts = self._identity.invitations, r.password_mounts
        intact = IntactView(r.view)
        old = None if mounts is None else await invitations.get(intact, r.entity.id)
        if mounts is None or intact.skipped or (old and old.mount_accessor in mounts):
            invitations.delete(r.view, r.entity.id)

    async def withdraw_issued_invitations(self, r: Revocation) -> None:
        for entity_id in r.entity_ids:
            self._identity.issuer_generations.advance(r.view, entity_id)

    async def withdraw_approvals(self, r: Revocation) -> None:
        for entity_id in {*r.entity_ids, *r.entity.merged}:
            self._identity.approval_generations.advance(r.view, entity_id)

    async def revoke_join_codes(self, r: Revocation) -> None:
        assert r.req is not None
        for entity_id in {*r.entity_ids, *r.entity.merged}:
            if not await IssuedJoinCodes(self._namespace, entity_id, self._tokens).revoke(root_view(r.req)):
                r.missed["join_codes"] = _DAMAGED_CODES_WARNING

    async def revoke_join_tokens(self, r: Revocation) -> None:
        assert r.req is not None
        for entity_id in {*r.entity_ids, *r.entity.merged}:
            await revoke_join_tokens(root_view(r.req), entity_id)

    async def revoke_certificates(self, r: Revocation) -> None:
        if warnings := await self._machine_certificates.revoke_certificates(r.root, r.entity.id, r.password_mounts):
            r.missed["certificates"] = " ".join(warnings)

    async def release_certificate_names(self, r: Revocation) -> None:
        await self._machine_certificates.release_names(r.root, r.entity.id, r.password_mounts)

    async def remove_factors(self, r: Revocation) -> None:
        assert r.req is not None
        await remove_factors(self._identity, r.req, r.entity.id)

    async def remove_passkeys(self, r: Revocation) -> None:
        assert r.req is not None
        try:
            await remove_passkeys_without_2fa(self._identity, self._two_factor, r.req, r.entity.id, r.password_mounts)
        except StorageDamaged:  # The user may have 2FA.
            r.missed["passkeys"] = _DAMAGED_PASSKEYS_WARNING

    async def revoke_webhooks(self, r: Revocation) -> None:
        assert r.req is not None
        owners = {r.entity.id, *r.entity.merged}  # a webhook keeps the ID that its owner had before a merge
        if r.mounts is not None:  # The entity's other logins keep their webhooks.
            logins = [login_key(a.mount_accessor, a.name) for a in r.entity.aliases if r.covers(a.mount_accessor)]
            owners = {f"{id_}/{key}" for id_ in owners for key in (*logins, UNKNOWN_LOGIN)}
        for entity, _, login, _ in r.scopes[1:]:  # see ``Webhook.logins``
            owners |= {f"{id_}/{key}" for id_ in (entity.id, *entity.merged) for key in (login, UNKNOWN_LOGIN)}
        for owner in owners:
            self._identity.webhook_generations.advance(r.view, owner)
        r.webhooks.extend(manageable_webhooks(r.req, self.webhooks_owned_by(owners)))
        # The generation stops them. They are disabled only after the commit, because an owner who keeps rewriting a
        # webhook would otherwise make the transaction fail.
        r.req.after_commit.append(partial(self._disable_webhooks, owners))


async def revoke_all_tokens(store: Store, tokens: TokenStore, prefixes: Sequence[str]) -> None:
    async def revoke_batch(txn: View, keys: Sequence[str]) -> None:
        for key in keys:
            await tokens.trees.revoke(txn, key)

    for prefix in prefixes:
        after = ""
        while keys := await store.list(prefix + TOKEN_FOLDER, after, _BATCH_SIZE):
            await store.run(revoke_batch, MAX_ATTEMPTS, keys)
            after = keys[-1]
