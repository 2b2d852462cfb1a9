"""Revokes the credentials that the table in ``kinds`` lists for an event.

Code that changes a user's access reports an ``Event`` to ``CredentialRevoker``, and never selects credentials itself.
"""

from collections.abc import Collection
from contextlib import suppress
from functools import partial
from typing import Final

from ....common.errors import StorageDamaged
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import View
from ....storage.transactions.prefix_deletion import delete_prefix
from ....storage.transactions.store import MAX_ATTEMPTS, Store
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...access.tokens import mount_generations
from ...access.tokens.entry import MOUNT
from ...access.tokens.generations import ALL_MOUNTS
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import Namespace
from ...mounts.mounts import MountEntry
from ..store.records import Entity
from ..store.refresh_grants import SESSIONS_FOLDER
from ..store.store import IdentityStore
from .actions import DAMAGED_ADVICE, Revocation, RevocationActions
from .kinds import KINDS, TOKEN, Event
from .session_revocations import SessionRevocations
from .sessions import REVOKE_PATH, Scope, Sessions, manageable_webhooks

_ANY: Final = {"accessor": "*"}
_DAMAGED_LOGINS_WARNING: Final = (
    f"A record of former logins is damaged, so some of them or their sessions may have been missed. {DAMAGED_ADVICE}"
)
_NOTICE_TEMPLATE: Final = (
    "This does not revoke the orphan tokens, wrapping tokens, secret IDs, {} or logins that the account may "
    "have created, and the secrets that it has read stay known. After a theft, look for them in the audit log."
)
UNTRACKED_NOTICE: Final = _NOTICE_TEMPLATE.format("certificates")
"""Nothing records who created these, and past permissions are unknown, so every revocation of an account says this.
It is not a warning, because clients take those to mean that a step was skipped."""
MACHINE_NOTICE: Final = _NOTICE_TEMPLATE.format("certificates other than those from caveau sync,")


@record_class
class CredentialRevoker:
    """Applies events to the credentials of the entities in one namespace."""

    _namespace: Namespace
    _store: Store
    _tokens: TokenStore
    _identity: IdentityStore
    _sessions: Sessions
    _session_revocations: SessionRevocations
    _actions: RevocationActions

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
                await self._actions.revoke_sessions(r)
                await self._actions.revoke_access_tokens(r)
        return warnings

    def webhooks_of(self, req: CoreRequest, entity: Entity) -> list[str]:
        """Return the enabled webhooks of an entity, like ``manageable_webhooks``."""
        return manageable_webhooks(req, self._actions.webhooks_owned_by({entity.id, *entity.merged}))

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
            await self._actions.revoke_sessions(r)
            await self._actions.revoke_access_tokens(r)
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
                await kind.revoke(self._actions, revocation)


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
