"""The services that only a route group in the kernel can get, by naming them in its fields."""

from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

from ...common.errors import InvalidRequest, NotFound
from ..access.tokens.entry import TokenEntry
from ..mounts.layout import ROOT
from .scope import Scope, Services

if TYPE_CHECKING:
    from ..access.requests.request import CoreRequest
    from ..identity.grants.holders import Holders
    from ..identity.machines.certificate_names import ServerNames
    from ..identity.machines.join_codes import ServerCa
    from ..identity.mfa.proof import Proofs
    from ..identity.mfa.requirements import Requirements
    from ..identity.mfa.self_service import SelfService
    from ..identity.store.store import IdentityStore
    from ..identity.users.invitations import Invitations
    from ..identity.users.offboarding import Offboarding
    from ..identity.users.recovery import Recovery
    from ..mounts.mounts import Mount, MountEntry
    from ..namespaces.inspector import Inspector

_OF_SERVER = (
    "audit", "bodies", "generate_root", "ha", "lost_writes", "metrics", "rekey", "rekey_recovery", "restorer", "resume",
    "role", "schedules", "seal", "snapshots", "suspend",
)  # fmt: skip
_OF_TENANT = (
    "accounts", "ceremonies", "control_groups", "enrollments", "identity", "intents", "leases", "lockout_site", "mfa",
    "mfa_logins", "mounts", "passwords", "policies", "revocations", "revoker", "router", "routing", "sessions",
    "start_task", "store", "tokens", "two_factor", "wrapping", "machine_certificates", "machine_reports", "sent_links",
    "deleted_accounts",
)  # fmt: skip


def inspector(s: Scope) -> Inspector:
    from ..namespaces.inspector import Inspector

    return Inspector(s.tenant)


def proofs(s: Scope) -> Proofs:
    from ..identity.mfa.proof import Proofs

    tenant = s.tenant
    return Proofs(
        tenant.router, tenant.identity, tenant.mfa, tenant.accounts, tenant.ceremonies, tenant.two_factor,
        tenant.logins, tenant.clock, tenant.namespaces.mfa_state.factors,
    )  # fmt: skip


def _requirements(s: Scope) -> Requirements:
    from ..identity.mfa.requirements import Requirements

    return Requirements(s.tenant.identity, s.tenant.mfa, s.tenant.accounts, s.tenant.two_factor)


def _offboarding(s: Scope) -> Offboarding:
    from ..identity.users.offboarding import Offboarding

    tenant = s.tenant
    return Offboarding(
        tenant.clock, tenant.store, tenant.routing, tenant.identity, tenant.accounts, tenant.sessions, tenant.revoker,
        _requirements(s), partial(_revoke_lease, s), tenant.start_task,
    )  # fmt: skip


def _recovery(s: Scope) -> Recovery:
    from ..identity.users.recovery import Recovery

    return Recovery(s.tenant.identity, s.tenant.accounts, s.tenant.mfa, s.tenant.two_factor, s.tenant.ceremonies)


def _self_service(s: Scope) -> SelfService:
    from ..identity.mfa.self_service import SelfService

    return SelfService(s.tenant.identity, s.tenant.mfa, proofs(s))


def _invitations(s: Scope) -> Invitations:
    from ..identity.users.invitations import Invitations

    async def identity_of(namespace: str) -> IdentityStore:
        return (await s.tenant.token_tenant(TokenEntry(namespace=namespace))).identity

    return Invitations(s.tenant.identity, s.tenant.accounts, s.tenant.clock, identity_of)


def _holders(s: Scope) -> Holders:
    from ..identity.grants.audience import Audience
    from ..identity.grants.holders import Holders

    tenant, mounts = s.tenant, s.tenant.mounts
    audience = Audience(tenant.identity, tenant.accounts, tenant.sessions.tokens_of)
    return Holders(
        tenant.router,
        tenant.clock,
        audience,
        tenant.identity,
        tenant.policies,
        tenant.store,
        mounts.build,
        mounts.stored_entry,
    )


async def _check_mount_change(s: Scope, req: CoreRequest, mount: Mount, entry: MountEntry) -> None:
    from ..identity.grants import following

    await following.check_mount_change(_holders(s), req, mount, entry)


async def _revoke_lease(s: Scope, namespace_id: str, lease_id: str) -> None:
    is_own = namespace_id == s.tenant.namespace.id
    revocations = s.tenant.revocations if is_own else await s.tenant.revocations_in(namespace_id)
    if revocations is not None:
        await revocations.revoke(lease_id)


async def _server_ca(s: Scope) -> ServerCa:
    from ..identity.machines.join_codes import ServerCa

    root = await s.namespaces.tenant(ROOT)
    for listener in sorted(s.core.config.listeners, key=lambda each: each.role == "login"):  # machines need the API
        mount = root.router.get(f"{listener.tls_acme_ca_directory.strip('/')}/")
        if mount is not None and mount.entry.type == "pki":
            with suppress(InvalidRequest, NotFound):  # it has no issuer yet
                folder = "" if mount.entry.registered else "listener/"  # An external plugin has only Vault's routes.
                chain = (await mount.call_engine(root.store, "read", f"{folder}ca_chain")).body or b""
                port = "" if listener.x_forwarded_for_authorized_addrs else listener.address.rpartition(":")[2]
                return ServerCa(mount.point, chain, port, folder=folder)
    return ServerCa()


async def _server_names(s: Scope) -> ServerNames:
    from .server_names import server_names  # loaded on first use

    return await server_names(s)


KERNEL_SERVICES: Services = {
    **{name: attrgetter(f"core.{name}") for name in _OF_SERVER},
    **{name: attrgetter(f"tenant.{name}") for name in _OF_TENANT},
    "check_grants": lambda s: partial(_check_mount_change, s),
    "cluster": lambda s: s.core.raft,
    "config": lambda s: lambda: s.core.config,
    "deletions": lambda s: s.namespaces.deletions,
    "handle_subrequest": lambda s: s.tenant.hooks.handle_subrequest,
    "holders": _holders,
    "inspector": inspector,
    "invitations": _invitations,
    "lockout": lambda s: lambda: s.core.current.lockout,
    "monitor": lambda s: s.core.storage_monitor,
    "namespaces": lambda s: s.namespaces,
    "offboarding": _offboarding,
    "proofs": proofs,
    "quotas": lambda s: lambda: s.core.current.quotas,
    "recovery": _recovery,
    "requirements": _requirements,
    "seal_core": lambda s: s.core.seal,
    "self_service": _self_service,
    "server_ca": lambda s: partial(_server_ca, s),
    "server_names": lambda s: partial(_server_names, s),
    "start_tidy": lambda s: partial(s.tenant.tidy, "leases"),
    "storage_type": lambda s: s.core.seal.storage_type,
    "tokens_of": lambda s: s.tenant.sessions.tokens_of,
    "unlock": lambda s: lambda accessor, name: s.core.current.lockout.unlock(s.tenant.lockout_site, accessor, name),
}
