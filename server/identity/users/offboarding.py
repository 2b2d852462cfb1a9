"""``identity/entity/id/ID/offboard``: removes a user's access in one operation, and reports what remains.

The user loses all access in the request's transaction. Leases can only be revoked after the commit, because they
involve other systems. The server keeps retrying those that fail, as it does for any revoked token.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from ....common.clock import Clock
from ....common.errors import (
    CaveauError,
    InvalidRequest,
    PermissionDenied,
    StorageDamaged,
)
from ....framework import Response, update
from ....framework.toolkit.kv_backend import noop_handler
from ....storage.transactions.store import Store
from ...access.held import RevocationHeld, forget_lease_owners
from ...access.namespaces.routing import Routing
from ...access.requests.privileged import with_root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...access.tokens.entry import login_key
from ...mounts.route_groups import RouteGroup
from ..accounts import Accounts, Login, visible_name
from ..base import EntityId
from ..credentials.credentials import UNTRACKED_NOTICE, CredentialRevoker
from ..credentials.kinds import Event
from ..credentials.sessions import Sessions
from ..mfa.changes import missing_permission
from ..mfa.requirements import Requirements
from ..oidc.records import OidcCollections
from ..store.records import Entity
from ..store.store import IdentityStore
from .advice import advice

_MAX_SECRETS: Final = 1000
_MAX_LEASES: Final = 1000  # The response waits for at most this many leases to be revoked.
_LEASE_WAIT_SECONDS: Final = 20.0  # well below the timeout of clients
_CONCURRENT_REVOCATIONS: Final = 8
_PENDING_REASON: Final = "its revocation has not finished yet, and continues in the background"
_NOT_PERMITTED_REASON: Final = "you do not have permission to delete this user, who can still log in"
_LEFTOVER_WARNINGS: Final = {
    "database_leftover": "A database may still have open sessions or a role of this account. Run: caveau status",
    "ldap_leftover": "An LDAP account of this user may still have access. Run: caveau status",
}

Remaining = list[dict[str, str]]
"""The items that were not revoked, each with a ``kind``, a ``name`` (empty if the caller may not see it) and a
``reason``."""


class OffboardingRoutes(RouteGroup):
    offboarding: Offboarding

    @update("entity/id/{id}/offboard", revokes=True, not_in_vault=True)
    async def offboard_entity(self, req: CoreRequest, p: EntityId) -> Response:
        """Delete an entity and its userpass users, and revoke its credentials and leases.

        The response lists what could not be revoked, and the secrets that the entity could read. The caller must also
        be allowed to delete the entity, and to use auth/token/revoke-accessor.

        Each item of not_revoked has a reason, and a kind: lease, login, oidc_client, batch_tokens or join_codes.
        leftovers is present if a database or directory of its leases has a problem, such as open sessions.
        The response waits up to 20 seconds for the first 1,000 leases. Deleting the userpass users and listing secrets
        (which needs sys/internal/acl/who-can) are skipped and reported if the caller may not do so.
        The account of a former login is only reported, because it may be somebody else's by now.
        The entity is only disabled if a remaining login would lose its MFA and the caller may not use admin-destroy.
        """
        return await self.offboarding.offboard(req, p)


@dataclass
class Offboarding:
    clock: Clock
    store: Store
    routing: Routing
    identity: IdentityStore
    accounts: Accounts
    sessions: Sessions
    revoker: CredentialRevoker
    requirements: Requirements
    revoke_lease: Callable[[str, str], Awaitable[None]]  # takes a namespace ID and a lease ID
    start_task: Callable[[Coroutine[Any, Any, None], str], asyncio.Task[None]]

    async def offboard(self, req: CoreRequest, p: EntityId, *, removed_login: str = "") -> Response:
        """Handle a request to the route. ``removed_login`` is the key of a former login that need not be reported."""
        entity, subrequests = await self.identity.entity(req, p.id), Subrequests(req)
        entity_path = f"identity/entity/id/{entity.id}"
        scopes = await self.sessions.scopes(req, entity, None, set())  # The revocation reports any damage.
        if await self.sessions.of_caller(req, scopes):
            raise InvalidRequest("you cannot offboard yourself, or the entity whose token created your token")
        await subrequests.send("delete", entity_path, handler=noop_handler)  # fail before the expensive steps

        secrets, warnings = await readable_secrets(req, self.store, entity)
        leases, complete = await self.sessions.leases_of(scopes, _MAX_LEASES)
        remaining = Remaining()
        with advice(warnings, "the applications that may still have a session"):
            remaining += await self._oidc_client_sessions(req, entity)
        for login in await self.accounts.logins(req, entity, damaged=set()):
            if login.alias is not None or login_key(login.accessor, login.name) != removed_login:
                remaining += await self._delete_login(req, entity, login)
        if not complete:
            remaining.append(_report_item("lease", "", "the rest are revoked in the background"))
        revoked = await self.revoker.revoke(req, Event.OFFBOARDED, entity)
        remaining += [_report_item(kind, "", reason) for kind, reason in revoked.missed.items()]
        remaining += await self._delete_entity(req, entity)

        # Each lease is reported as pending until it is gone. A wrapped response is stored before that.
        pending = {lease: _report_item("lease", self._lease_name(req, *lease), _PENDING_REASON) for lease in leases}
        report: dict[str, Any] = {
            "disabled_webhooks": revoked.webhooks,
            "name": entity.name,
            "not_revoked": [*remaining, *pending.values()],
            "notice": UNTRACKED_NOTICE,
            "readable_secrets": secrets,
            "revoked_leases": 0,
            "revoked_sessions": revoked.sessions,
        }
        req.after_commit.append(partial(self._revoke_leases, pending, remaining, report))
        return Response(report, warnings=[*warnings, *revoked.warnings])

    async def remaining_logins(self, req: CoreRequest, entity: Entity, logins: Iterable[Login]) -> Remaining:
        """Return the logins that the caller's offboarding of an entity would report, without changing anything."""
        subrequests, remaining = Subrequests(req), Remaining()
        may_offboard = subrequests.may("update", f"identity/entity/id/{entity.id}/offboard")
        for login in logins:
            # Only a caller who could find it out in another way learns that an account no longer exists.
            may_know = may_offboard or subrequests.may("read", f"{login.point}users/{login.username}")
            if _has_no_account(login) or (may_know and not await self.accounts.may_exist(req, login)):
                continue
            reason = _reason_to_keep(login)
            if not reason and not await self.accounts.may_delete(req, login):
                reason = _NOT_PERMITTED_REASON
            if reason:
                # The entity no longer shows a former login, whose name can be a role ID.
                name = visible_name(req, entity, login) if may_know or login.alias is not None else ""
                remaining.append(_report_item("login", name, reason))
        return remaining + (await self._undeletable_entity(req, entity) if may_offboard else [])

    async def _oidc_client_sessions(self, req: CoreRequest, entity: Entity) -> Remaining:
        """Report the OIDC clients that may still hold their own session for the entity."""
        profile = await self.identity.profile_of(req, entity.id)
        subrequests, oidc = Subrequests(req), OidcCollections()
        reason = "the application may have its own session, and ID tokens stay valid until they expire"
        return [
            _report_item("oidc_client", name if subrequests.may("read", f"identity/oidc/client/{name}") else "", reason)
            async for name, client in oidc.clients.items(req.storage)
            if await oidc.is_assigned(req.storage, client, profile)
        ]

    async def _delete_login(self, req: CoreRequest, entity: Entity, login: Login) -> Remaining:
        """Delete a current userpass user. Report any other account, and a login that has issued batch tokens."""
        if _has_no_account(login):
            return []
        name, remaining = visible_name(req, entity, login), Remaining()
        token_types = (login.entry.config.token_type if login.entry else None) or ""
        if await self.accounts.may_exist(req, login):
            with suppress(StorageDamaged):
                token_types += (await self.accounts.read(req, login))["token_type"] if login.type == "userpass" else ""
            if reason := await self._delete_account(req, login):
                remaining.append(_report_item("login", name, reason))
        if login.alias is not None and "batch" in token_types:
            reason = "its batch tokens are revoked, but leases from before version 0.4.0 last until they expire"
            remaining.append(_report_item("batch_tokens", name, reason))
        return remaining

    async def _delete_account(self, req: CoreRequest, login: Login) -> str:
        """Return why the account of a login remains, or "" if it was deleted."""
        if reason := _reason_to_keep(login):
            return reason
        return "" if await self.accounts.delete(req, login) else _NOT_PERMITTED_REASON

    async def _delete_entity(self, req: CoreRequest, entity: Entity) -> Remaining:
        """Delete the entity. If that needs a permission for MFA that the caller lacks, disable it and report that
        instead, so that users cannot prevent their offboarding by turning on 2FA."""
        if not (remaining := await self._undeletable_entity(req, entity)):
            await Subrequests(req).send("delete", f"identity/entity/id/{entity.id}")
            return []
        await self.revoker.revoke(req, Event.DISABLED, entity)
        disabled = replace(entity, disabled=True, last_update_time=self.clock.time())
        await self.identity.entities.save(self.identity.view(req), disabled, entity)
        return remaining

    async def _undeletable_entity(self, req: CoreRequest, entity: Entity) -> Remaining:
        if not (path := missing_permission(req, await self.requirements.deletion_change(req, entity))):
            return []
        reason = (
            "the entity is disabled, which blocks all its logins, but not deleted: they would lose their MFA, so "
            f"deleting it requires the capability update for {path}"
        )
        return [_report_item("login", "", reason)]

    def _lease_name(self, req: CoreRequest, namespace_id: str, lease_id: str) -> str:
        """Return a lease ID, prefixed with its relative namespace path, if the caller may list the lease, and ""
        otherwise.
        """
        current = req.namespace
        namespace = current if namespace_id == current.id else self.routing.tree.live.get(namespace_id)
        if namespace is None:
            return ""
        relative_path, prefix = namespace.path.removeprefix(current.path), lease_id.rpartition("/")[0]
        return (
            relative_path + lease_id
            if Subrequests(req).may("list", f"sys/leases/lookup/{prefix}/", below=relative_path)
            else ""
        )

    async def _revoke_leases(
        self, leases: Mapping[tuple[str, str], dict[str, str]], remaining: Remaining, report: dict[str, Any]
    ) -> None:
        """Revoke leases for a limited time, and update ``report`` with the result."""
        queue, pending = deque(leases), dict(leases)

        async def worker() -> None:
            while queue:
                lease = queue.popleft()
                try:
                    await self.revoke_lease(*lease)
                    del pending[lease]
                except RevocationHeld as error:
                    pending[lease] = leases[lease] | {"reason": str(error)}
                except CaveauError as error:
                    cause = str(error) if leases[lease]["name"] else "its revocation failed"
                    pending[lease] = leases[lease] | {"reason": f"{cause}; the server will keep retrying"}

        if queue:
            # The tasks are not cancelled at the timeout, because that would interrupt a call to another system.
            workers = [
                self.start_task(worker(), "revoke leases of an offboarded user") for _ in range(_CONCURRENT_REVOCATIONS)
            ]
            await asyncio.wait(workers, timeout=_LEASE_WAIT_SECONDS)
        forget_lease_owners()  # an error would discard the report, which cannot be requested again
        report.update(not_revoked=[*remaining, *pending.values()], revoked_leases=len(leases) - len(pending))
        # The background revocation may have come first, so only the list of problems has the outcome.
        paths = {namespace.id: namespace.path for namespace in self.routing.tree}
        for kind, warning in _LEFTOVER_WARNINGS.items():
            mounts = tuple(path.rpartition("leftovers/")[0] for path in self.store.problems.of_kind(kind))
            if any((paths.get(namespace_id, "") + id_).startswith(mounts) for namespace_id, id_ in leases):
                report.setdefault("leftovers", []).append(warning)


async def readable_secrets(req: CoreRequest, store: Store, entity: Entity) -> tuple[list[str], list[str]]:
    """Return the secrets that the entity can read and the caller may see, and warnings if that list is
    incomplete."""
    # The search runs outside the transaction, which would otherwise conflict with every new secret.
    subrequests = Subrequests(with_root_view(req, store, after_commit=None))
    secrets, warnings = list[str](), list[str]()
    with advice(warnings, "the secrets that this user could read"):
        try:
            response = await subrequests.send("read", "sys/search", {"readable_by": entity.id, "limit": _MAX_SECRETS})
        except PermissionDenied:
            permissions = "read and sudo for sys/internal/acl/who-can, and read for the entity and for sys/search"
            return [], [f"The secrets that this user could read are not listed. Listing them requires {permissions}."]
        secrets, warnings = response.data["keys"], list(response.warnings)
    return secrets, warnings


def _has_no_account(login: Login) -> bool:
    return login.is_purged or (login.alias is None and login.type == "token")  # The latter has never had one.


def _reason_to_keep(login: Login) -> str:
    """Return why no offboarding deletes the account of a login, or "" for a current userpass user."""
    if login.alias is None:
        return "this former login can log in again as a new entity: remove its account, unless someone else uses it"
    if login.type != "userpass":
        reason = "remove the account where it is managed, or it can log in again as a new entity"
        return reason + "; for an AppRole, run: caveau machine remove NAME" * (login.type == "approle")
    return ""


def _report_item(kind: str, name: str, reason: str) -> dict[str, str]:
    return {"kind": kind, "name": name, "reason": reason}
