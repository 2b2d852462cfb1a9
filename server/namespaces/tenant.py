"""A namespace that is in use: its mounts, policies, identity and leases. Sealing the server discards it."""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Literal

from ...common.clock import Clock
from ...common.errors import NotFound, PermissionDenied, StorageDamaged, StoreError
from ...framework import View
from ...framework.concurrency import tasks
from ...framework.metrics import Metrics
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import get_intact
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.store import MAX_ATTEMPTS
from ..access.approvals.control_group import ControlGroups
from ..access.expiry.expiry import Expiry
from ..access.leases.lease import LOCKDOWN_TIME_KEY, LeaseEntry
from ..access.leases.leases import Leases
from ..access.leases.revocations import Revocations
from ..access.logins.failures import LockoutSite
from ..access.logins.logins import Logins
from ..access.namespaces.routing import Routing
from ..access.policy import ACL, builtin
from ..access.policy.passwords import PasswordPolicies
from ..access.policy.policies import POLICY_KIND, PolicyStore
from ..access.quotas.enforcement import QuotaEnforcer
from ..access.tokens.tokens import EXPIRY_KIND, ROOT_PATH, TokenEntry
from ..access.wrapping.sent_links import SentLinks
from ..access.wrapping.wrapping import Wrapping
from ..identity.accounts import Accounts
from ..identity.credentials.session_revocations import SessionRevocations
from ..identity.credentials.sessions import Sessions
from ..identity.login import EntityLogins
from ..identity.oidc import schedule as oidc_schedule
from ..identity.store.browsers import log_out_other_user
from ..identity.store.store import IdentityStore
from ..mounts.external_keys.external_keys import ExternalKeys
from ..mounts.external_keys.plugin import Host
from ..mounts.layout import Namespace
from ..mounts.mounts import InFlightCounter, Mount, MountEntry
from . import deletions, kept_mounts, scheduled_work
from .intents import Intents
from .mount_table import MountTable
from .server import CurrentValues, ServerHooks
from .shared import SharedServices

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from ..identity.credentials.credentials import CredentialRevoker
    from ..identity.credentials.deleted_accounts import DeletedAccounts
    from ..identity.credentials.machine_certificates import MachineCertificates
    from ..identity.machines.reports import MachineReports
    from ..identity.mfa.changes import Enrollments
    from ..identity.mfa.login import LoginMfa
    from ..identity.mfa.status import TwoFactor
    from ..identity.passkeys.ceremonies import Ceremonies
    from ..identity.store.records import Profile


_log = logging.getLogger("caveau.server.node")
_LEASE_COUNT_DELAY_SECONDS = 1.0  # because there is more urgent work right after a namespace is opened
_LEASE_COUNT_RETRY_SECONDS = 60.0  # after a failure


class Tenant:
    """The mounts and policies of a namespace, and the store and tokens that all namespaces share.

    It creates these components and passes each the others that it needs. None of them knows this class.
    """

    def __init__(
        self,
        namespaces: SharedServices,
        namespace: Namespace,
        open_tenant: Callable[[Namespace], Awaitable[Tenant]],
        build_mount: Callable[[Tenant, MountEntry, ReadView], Awaitable[Mount]],
    ) -> None:
        self.open_tenant = open_tenant
        self.active = namespaces.active
        self.clock: Clock = namespaces.clock
        self.metrics: Metrics = namespaces.metrics
        self.current: CurrentValues = namespaces.current
        self.hooks: ServerHooks = namespaces.hooks
        self.namespaces = namespaces
        self.namespace = namespace
        self.store = namespaces.store
        self.barrier = namespaces.barrier
        self.tokens = namespaces.tokens
        self.routing = Routing(namespace, namespaces.tree, lambda: namespaces.current.config)
        self.router = self.routing.router
        self._tasks = tasks.Group()
        self.in_progress = InFlightCounter()  # requests that may still write, by the uuid of their mount
        prefix = namespace.prefix
        self.policies = PolicyStore(
            prefix, self.clock, self.metrics.timing("policy.get_policy"), namespaces.expiry_index, self.router
        )
        self.expiry = Expiry(self.store, prefix, namespaces.expiry_index)
        self.expiry.register(
            EXPIRY_KIND,
            end=self.tokens.expire,
            prepare=self.tokens.prepare_to_expire,
            record_key=self.tokens.storage_key,
        )
        self.expiry.register(POLICY_KIND, end=self.policies.expire)
        self.expiry.register(
            scheduled_work.KIND, job=partial(scheduled_work.run_due_job, namespaces, self.routing, self.expiry)
        )
        self.expiry.register(deletions.KIND, job=namespaces.deletions.expire)
        oidc_schedule.register(self.router, self.expiry)
        self.leases = Leases(
            namespace,
            namespaces.leases[prefix],
            self.store,
            self.tokens,
            self.router,
            self.expiry,
            self.clock,
            self.routing.ttls,
            partial(namespaces.events.publish_lease_change, namespace.path, self.router),
        )
        self.revocations = Revocations(
            namespace,
            self.leases,
            self.store,
            self.tokens,
            self.router,
            self.expiry,
            self.clock,
            self.revocations_in,
            self.metrics.timing("expire.revoke"),
            self._is_holder_revoked,
            self.hooks.has_found_original,
        )
        self.intents = Intents(namespaces, self.routing, self.expiry, self.revocations, self._tasks)
        self.passwords = PasswordPolicies(prefix)
        allows_credentials = self.current.config.allows_server_credentials(namespace.path)
        self.external_keys = ExternalKeys(
            prefix, Host(self.current.config.kms_libraries, server_credentials=allows_credentials)
        )
        self.identity = IdentityStore(namespace, self.store, self.clock, self._entity_created)
        self.session_revocations = SessionRevocations(
            namespace, self.store, self.tokens, self.identity, self.expiry, self.clock
        )
        self.wrapping = Wrapping(self.routing, self.store, self.tokens, self.clock)
        self.sent_links = SentLinks(namespace, self.tokens, self.expiry, self.clock)
        self.control_groups = ControlGroups(
            namespace, self.wrapping, self.tokens, self.clock, self._committed_profile, self._approval_generation,
            self.hooks.handle,
        )  # fmt: skip
        self.quota_enforcer = QuotaEnforcer(
            namespace, lambda: self.current.quotas, self.store, self.tokens, namespaces.count_leases,
            namespaces.expirations, self.clock,
        )  # fmt: skip
        self.lockout_site = LockoutSite(namespace, self.store, self.router)
        self.logins = Logins(
            self.routing,
            self.tokens,
            self.identity,
            self.lockout_site,
            lambda: self.current.lockout,
            lambda: self.current.cluster["cluster_name"],
            self.clock,
            self.metrics,
            log_out_other_user,
        )
        self.mfa = namespaces.mfa  # shared by all namespaces
        self.mounts = MountTable(
            namespaces,
            self.routing,
            policies=self.policies,
            expiry=self.expiry,
            revocations=self.revocations,
            intents=self.intents,
            in_progress=self.in_progress,
            background=self._tasks,
            build=partial(build_mount, self),
            identity=self.identity,
            revoke_credentials=lambda accessor, view: self.revoker.revoke_for_disabled_mount(accessor, view),
        )
        self.accounts = Accounts(self.router, self.identity, self.mounts.disabled, self.mounts.build)
        self.sessions = Sessions(
            self.namespace,
            self.router,
            self.store,
            self.tokens,
            self.leases,
            self.identity,
            self.session_revocations,
            self.clock,
        )
        self.entity_logins = EntityLogins(
            self.store, self.identity, self.mfa, self.logins, self.quota_enforcer, self.session_revocations,
            lambda: self.mfa_logins,
        )  # fmt: skip

    async def open(self) -> None:
        """Load the stored mounts. The active node first adds defaults that are missing in a new or older store."""
        if self.active:
            await self.store.run(self.ensure_defaults)
        await self.mounts.open()
        if not self.active:
            return
        await self.mfa.load(self.namespace)
        with suppress(StoreError):  # The server must start on a full disk, and the next start tries again.
            await self.identity.emails.open(self.store)
        await kept_mounts.enable(self.store, self.routing, self.mounts)
        await self.intents.resume()
        await self.current.lockout.load(self.lockout_site)
        self.start_task(self._count_leases(), "count leases")

    async def close(self) -> None:
        """Stop background work and the engines. Requests in progress can no longer commit."""
        await tasks.cancel_and_wait(*self._tasks)
        await self.expiry.close()
        await self.mounts.close()
        await self.external_keys.close()

    async def ensure_defaults(self, txn: View) -> None:
        """Create the policy and the mounts that every namespace has, if they are missing."""
        with suppress(StorageDamaged):  # the built-in text could grant more than the damaged one did
            if await txn.get(f"{self.namespace.prefix}sys/policy/default") is None:
                await self.policies.put(txn, "default", builtin.DEFAULT)
        await self.mounts.ensure_defaults(txn)

    def running_tasks(self, start: str = "") -> list[asyncio.Task[Any]]:
        """Return the unfinished background tasks whose names begin with ``start``."""
        return self._tasks.named(start)

    def start_task[T](self, work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        """Run ``work`` in the background, until the namespace is closed."""
        return self._tasks.spawn(work, name)

    def tidy(self, target: Literal["tokens", "leases"]) -> bool:
        """Start a background cleanup of leftover token data or inconsistent leases. Return False if one is running."""
        if self.running_tasks(name := f"tidy {target}"):
            return False
        self.start_task(self._tidy(target), name)
        return True

    async def _tidy(self, target: str) -> None:
        """Tidy the leases if ``target`` is "leases", and otherwise the tokens. Log the outcome instead of raising."""
        job = self.store.problems.job("cleanup", f"{self.namespace.path}tidy {target}")
        with job.attempt(f"tidying {target} failed"):
            if target == "leases":
                summary = f"{await self.revocations.tidy()} had no token"
            else:
                pointers, cubbyhole_count = await self.tokens.tidy(self.store, self.namespace)
                summary = f"removed {pointers} pointers and {cubbyhole_count} cubbyholes of deleted tokens"
            _log.info("tidied %s: %s", target, summary)

    def storage(self, view: View, point: str) -> View:
        return PrefixView(view, self.router[point].prefix)

    async def acl(self, token: TokenEntry) -> ACL:
        """Return a token's ACL, whose paths are relative to the token's namespace (see ``Routing.acl_path``).

        Raises PermissionDenied if its entity, or another entity that created it, is disabled or deleted.
        """
        if token.namespace != self.namespace.token_id:
            return await (await self.token_tenant(token)).acl(token)
        for id_, namespace in token.creators if token.extensions else ():
            creator_tenant = await self.token_tenant(TokenEntry(namespace=namespace))
            await creator_tenant.identity.enabled_profile(self.store, id_)
        profile = await self.identity.enabled_profile(self.store, token.entity_id) if token.entity_id else None
        profile = profile and profile.at_login(token.alias_metadata)
        omitted: tuple[str, ...] = ()
        if profile is not None and (by_entity := token.ancestor_policies):
            omitted = tuple(name for id_ in (profile.id, *profile.entity.merged) for name in by_entity.get(id_, ()))
        return await self.policies.acl(self.store, token.policies, profile, omitted)

    async def _committed_profile(self, namespace_id: str, entity_id: str) -> Profile | None:
        """Return an entity of any namespace. Raises PermissionDenied or NotFound if that no longer exists."""
        tenant = await self.token_tenant(TokenEntry(namespace=namespace_id))
        return await tenant.identity.profile(self.store, entity_id) if entity_id else None

    async def _approval_generation(self, namespace_id: str, entity_id: str) -> str:
        tenant = await self.token_tenant(TokenEntry(namespace=namespace_id))
        return await tenant.identity.approval_generations.current(self.store, entity_id)

    def _entity_created(self, mount: MountEntry) -> None:
        self.metrics.count(
            "identity.entity.creation", 1, auth_method=mount.type, cluster=self.current.cluster["cluster_name"],
            mount_point=mount.point, namespace=self.namespace.path or "root",
        )  # fmt: skip

    # Services that most servers never use, and that are slow to import

    @cached_property
    def revoker(self) -> CredentialRevoker:
        from ..identity.credentials.actions import RevocationActions
        from ..identity.credentials.credentials import CredentialRevoker

        actions = RevocationActions(
            self.namespace, self.tokens, self.identity, self.sessions, self.session_revocations,
            self.two_factor, self.machine_certificates,
            partial(self.hooks.webhooks_owned_by, self.namespace), partial(self.hooks.disable_webhooks, self.namespace),
        )  # fmt: skip
        return CredentialRevoker(
            self.namespace, self.store, self.tokens, self.identity, self.sessions, self.session_revocations, actions
        )

    @cached_property
    def deleted_accounts(self) -> DeletedAccounts:
        from ..identity.credentials.deleted_accounts import DeletedAccounts

        return DeletedAccounts(self.store, self.identity, self.revoker, self.mfa, self.two_factor)

    @cached_property
    def machine_reports(self) -> MachineReports:
        from ..identity.machines.reports import MachineReports

        return MachineReports(self.namespace, self.store, self.router, self.identity, self.machine_certificates)

    @cached_property
    def machine_certificates(self) -> MachineCertificates:
        from ..identity.credentials.machine_certificates import MachineCertificates

        return MachineCertificates(self.namespace, self.router, self.clock)

    @cached_property
    def two_factor(self) -> TwoFactor:
        from ..identity.mfa.status import TwoFactor

        return TwoFactor(self.identity, self.mfa, self.accounts)

    @cached_property
    def enrollments(self) -> Enrollments:
        from ..identity.mfa.changes import Enrollments

        return Enrollments(self.identity, self.mfa, self.two_factor)

    @cached_property
    def ceremonies(self) -> Ceremonies:
        from ..identity.passkeys.ceremonies import Ceremonies
        from ..identity.passkeys.challenges import Challenges

        return Ceremonies(
            self.routing, self.identity, self.clock, Challenges(self.clock), lambda: self.current.public_address.url
        )

    @cached_property
    def mfa_logins(self) -> LoginMfa:
        from ..identity.mfa.login import LoginMfa

        return LoginMfa(
            self.router, self.store, self.identity, self.mfa, self.ceremonies, self.two_factor, self.enrollments,
            self.logins, self.quota_enforcer, self.wrapping, self.clock, self.namespaces.mfa_state,
            self.mounts.stored_entry,
        )  # fmt: skip

    # Tokens

    async def token_tenant(self, token: TokenEntry) -> Tenant:
        """Return the tenant of the token's namespace. Raises PermissionDenied or NotFound if it no longer exists."""
        return await self.open_tenant(self.namespaces.tree.of_token(token))

    async def create_root_token(self, text: str = "") -> str:
        """Create a root token in a new transaction. See ``add_root_token``."""
        return await self.store.run(self.add_root_token, MAX_ATTEMPTS, text)

    async def add_root_token(self, txn: View, text: str = "") -> str:
        """Create a non-expiring token with the root policy, and return it.

        With a custom token value in ``text``, as on dev servers, it appears to have been created by a root token.
        """
        path, name = ("auth/token/create", "token") if text else (ROOT_PATH, "root")
        entry = TokenEntry(policies=("root",), path=path, creation_time=self.clock.time(), display_name=name)
        _, text = await self.tokens.create(txn, entry, text)
        return text

    async def create_internal_token(self, name: str, seconds: int) -> str:
        """Create a root batch token for the server's internal requests. ``name`` appears in the audit log."""
        now = self.clock.time()
        return await self.encode_batch_token(
            TokenEntry("", ("root",), ROOT_PATH, now, display_name=name, creation_ttl=seconds, type="batch")
        )

    async def encode_batch_token(self, entry: TokenEntry) -> str:
        """Encode ``entry`` as a batch token for the server's internal requests. Nothing is stored."""
        _, text = await self.store.run(self.tokens.create, MAX_ATTEMPTS, entry)
        return text

    # Leases

    async def revocations_in(self, namespace_id: str) -> Revocations | None:
        """Return the ``Revocations`` of a namespace other than the root, or None if it was deleted."""
        namespace = self.routing.tree.live.get(namespace_id)
        return (await self.open_tenant(namespace)).revocations if namespace else None

    async def _is_holder_revoked(self, lease: LeaseEntry) -> bool:
        """Return whether the lease has lost an entity, or its token to a lockdown or a revocation of all sessions.

        This is derived from stored state, so that it also holds for a retry, and for any number of leases.
        """
        store, tokens = self.store, self.tokens
        if lease.issue_time <= float(await get_intact(store, LOCKDOWN_TIME_KEY) or 0):
            return True
        with suppress(NotFound, PermissionDenied, StorageDamaged):
            for entity_id, _, namespace in (entity.rpartition(".") for entity in lease.entities):
                generation = await tokens.generations.get(store, namespace, entity_id)
                was_revoked = generation.has_locked_out(lease.token, lease.issue_time)
                if was_revoked and await tokens.unless_revoked(store, await tokens.by_key(store, lease.token)) is None:
                    break
                if await self._committed_profile(namespace, entity_id) is None:  # which deletes the generation
                    break
            else:
                return False
        return True

    async def _count_leases(self) -> None:
        """Count the stored leases of the namespace after a delay, retrying until it succeeds."""
        await asyncio.sleep(_LEASE_COUNT_DELAY_SECONDS)
        await tasks.retry_until_success(
            self.leases.index.count_all,
            "leases could not be counted",
            _LEASE_COUNT_RETRY_SECONDS,
            job=self.store.problems.job("statistics", f"{self.namespace.path}sys/leases"),
        )
