"""``identity/entity/id/ID/offboard``: removes a user's access in one operation, and reports what remains.

The user loses all access in the request's transaction. Leases can only be revoked after the commit, because they
involve other systems. The server keeps retrying those that fail, as it does for any revoked token.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

from ...framework import Response, update
from ...framework.errors import (
    CaveauError,
    InvalidRequest,
    PermissionDenied,
)
from ...framework.toolkit.kv_backend import noop_handler
from ...storage.store import Store
from ..access.requests.privileged import with_root_view
from ..access.requests.request import CoreRequest
from ..access.requests.routing import Routing
from ..access.requests.subrequests import Subrequests
from ..mounts.mounts import Mount
from ..mounts.route_groups import RouteGroup
from .accounts import Accounts
from .base import EntityId
from .credentials import UNTRACKED_NOTICE, CredentialRevoker, Event
from .mfa.changes import missing_permission
from .mfa.requirements import Requirements
from .oidc.records import OidcCollections
from .records import Entity
from .sessions import Sessions
from .store import IdentityStore

_MAX_SECRETS: Final = 1000
_MAX_LEASES: Final = 1000  # The response waits for at most this many leases to be revoked.
_LEASE_WAIT_SECONDS: Final = 20.0  # well below the timeout of clients
_CONCURRENT_REVOCATIONS: Final = 8
_PENDING_REASON: Final = "its revocation has not finished yet, and continues in the background"
_LEFTOVER_WARNING: Final = "A database may still have open sessions or a role of this account. Run: caveau status"

Remaining = list[dict[str, str]]
"""The items that were not revoked, each with a ``kind``, a ``name`` (empty if the caller may not see it) and a
``reason``."""


class OffboardingRoutes(RouteGroup):
    store: Store
    routing: Routing
    identity: IdentityStore
    accounts: Accounts
    sessions: Sessions
    revoker: CredentialRevoker
    requirements: Requirements
    revoke_lease: Callable[[str, str], Awaitable[None]]  # takes a namespace ID and a lease ID
    start_task: Callable[[Coroutine[Any, Any, None], str], asyncio.Task[None]]

    @update("entity/id/{id}/offboard", revokes=True)
    async def offboard_entity(self, req: CoreRequest, p: EntityId) -> Response:
        """Delete an entity and its userpass users, and revoke its credentials and leases.

        The response lists what could not be revoked, and the secrets that the entity could read. The caller must also
        be allowed to delete the entity, and to use auth/token/revoke-accessor.

        Each item of not_revoked has a reason, and one of the kinds lease, login, oidc_client and batch_tokens.
        leftovers is present if a database of its leases has a problem, such as sessions that could not be closed.
        The response waits up to 20 seconds for the first 1,000 leases. Deleting the userpass users and listing secrets
        (which needs sys/internal/acl/who-can) are skipped and reported if the caller may not do so.
        The entity is only disabled if a remaining login would lose its MFA and the caller may not use admin-destroy.
        """
        entity, subrequests = await self.identity.entity(req, p.id), Subrequests(req)
        entity_path = f"identity/entity/id/{entity.id}"
        scopes = await self.sessions.scopes(self.identity.view(req), entity)
        if await self.sessions.of_caller(req, scopes):
            raise InvalidRequest("you cannot offboard yourself, or the entity whose token created your token")
        await subrequests.send("delete", entity_path, handler=noop_handler)  # fail before the expensive steps

        secrets, warnings = await readable_secrets(req, self.store, entity)
        leases, complete = await self.sessions.leases_of(scopes, _MAX_LEASES)
        remaining = await self._oidc_client_sessions(req, entity) + await self._delete_logins(req, entity)
        if not complete:
            remaining.append(_report_item("lease", "", "the rest are revoked in the background"))
        revoked = await self.revoker.revoke(req, Event.OFFBOARDED, entity)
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

    async def _delete_logins(self, req: CoreRequest, entity: Entity) -> Remaining:
        """Delete the entity's userpass users. Returns the logins that remain, and the mounts that issued batch
        tokens."""
        subrequests, remaining = Subrequests(req), Remaining()
        for entry, alias, mount in await self.accounts.all_logins(req, entity):
            name = (
                f"{alias.name} at {entry.point}" if subrequests.may("read", f"identity/entity/id/{entity.id}") else ""
            )
            token_type = entry.config.token_type or ""
            if mount is None:
                reason = "remove the account where it is managed, or it can log in again as a new entity"
                reason += "; for an AppRole, run: caveau machine remove NAME" * (entry.type == "approle")
                remaining.append(_report_item("login", name, reason))
            elif (account := await self.accounts.read(req, mount, alias.name)) is not None:
                token_type += account["token_type"]
                if not await self._delete_account(req, mount, f"users/{alias.name}"):
                    reason = "you do not have permission to delete this user, who can still log in"
                    remaining.append(_report_item("login", name, reason))
            if "batch" in token_type:
                reason = "its batch tokens are revoked, but leases from before version 0.4.0 last until they expire"
                remaining.append(_report_item("batch_tokens", name, reason))
        return remaining

    async def _delete_entity(self, req: CoreRequest, entity: Entity) -> Remaining:
        """Delete the entity. If that needs a permission for MFA that the caller lacks, disable it and report that
        instead, so that users cannot prevent their offboarding by turning on 2FA."""
        if not (path := missing_permission(req, await self.requirements.deletion_change(req, entity))):
            await Subrequests(req).send("delete", f"identity/entity/id/{entity.id}")
            return []
        await self.revoker.revoke(req, Event.DISABLED, entity)
        disabled = replace(entity, disabled=True, last_update_time=self.clock.time())
        await self.identity.entities.save(self.identity.view(req), disabled, entity)
        reason = (
            "the entity is disabled, which blocks all its logins, but not deleted: they would lose their MFA, so "
            f"deleting it requires the capability update for {path}"
        )
        return [_report_item("login", "", reason)]

    async def _delete_account(self, req: CoreRequest, mount: Mount, path: str) -> bool:
        """Delete a userpass user, even in a disabled mount, and return whether the caller was allowed to."""
        subrequests = Subrequests(req, mount.point)
        if any(enabled.entry.uuid == mount.entry.uuid for enabled in self.routing.router):
            with suppress(PermissionDenied):
                await subrequests.send("delete", path)
                return True
            return False
        return await self.accounts.delete_in_disabled_mount(req, mount, path)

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
                except CaveauError as error:
                    cause = str(error) if leases[lease]["name"] else "its revocation failed"
                    pending[lease] = leases[lease] | {"reason": f"{cause}; the server will keep retrying"}

        if queue:
            # The tasks are not cancelled at the timeout, because that would interrupt a call to another system.
            workers = [
                self.start_task(worker(), "revoke leases of an offboarded user") for _ in range(_CONCURRENT_REVOCATIONS)
            ]
            await asyncio.wait(workers, timeout=_LEASE_WAIT_SECONDS)
        report.update(not_revoked=[*remaining, *pending.values()], revoked_leases=len(leases) - len(pending))
        # The background revocation may have come first, so only the list of problems has the outcome.
        mounts = [path.rpartition("leftovers/")[0] for path in self.store.problems.of_kind("database_leftover")]
        paths = {namespace.id: namespace.path for namespace in self.routing.tree}
        if any((paths.get(namespace_id, "") + id_).startswith(tuple(mounts)) for namespace_id, id_ in leases):
            report["leftovers"] = [_LEFTOVER_WARNING]


async def readable_secrets(req: CoreRequest, store: Store, entity: Entity) -> tuple[list[str], list[str]]:
    """Return the secrets that the entity can read and the caller may see, and warnings if that list is
    incomplete."""
    # The search runs outside the transaction, which would otherwise conflict with every new secret.
    subrequests = Subrequests(with_root_view(req, store, after_commit=None))
    try:
        query = {"readable_by": entity.id, "limit": _MAX_SECRETS}
        response = await subrequests.send("read", "sys/search", query)
    except PermissionDenied:
        permissions = "read and sudo for sys/internal/acl/who-can, and read for the entity and for sys/search"
        return [], [f"The secrets that this user could read are not listed. Listing them requires {permissions}."]
    return response.data["keys"], list(response.warnings)


def _report_item(kind: str, name: str, reason: str) -> dict[str, str]:
    return {"kind": kind, "name": name, "reason": reason}
