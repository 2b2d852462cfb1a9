"""An engine is a table of routes.

Subclass ``Engine`` and decorate its methods. From these declarations follow dispatch, path-help, OpenAPI, and the lists
of unauthenticated and sudo paths. An invalid declaration raises an error at import. An auth method is also an engine;
its login routes return ``Auth``.
"""

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import field
from typing import Any, ClassVar, Protocol, override, runtime_checkable

from ..common.backoff import Backoff
from ..common.clock import Clock, SystemClock, as_clock
from ..common.errors import CaveauError, InvalidRequest, UnsupportedOperation, UnsupportedPath
from ..common.records import record_class
from .adoption import NewMount, OldMount, find_adopt_function
from .external_keys import ExternalKey
from .leases import LeaseKind, kinds
from .messages import Auth, Client, Intent, Lease, Request, Response, WrapInfo
from .metrics import Value
from .misspellings import reject_misspelled_restrictions
from .params import Params
from .problems import Job, Problems
from .recent_cache import SHORT_IDLE_SECONDS, RecentCache
from .repair import RepairRules
from .routes import (
    METHODS,
    Declaration,
    Route,
    build_route,
    first_literal_segment,
    index_routes,
    reject_duplicate_routes,
)
from .server_files import NO_FILES, ServerFiles
from .storage import ReadView, View

_MATCH_CACHE_SIZE, _MAX_CACHED_PATH_LENGTH = 2048, 256
"""How many matches each engine caches, and the longest path that is cached, in characters."""


class System(Protocol):
    """The services that the server offers to an engine."""

    def default_ttl(self) -> int:
        """Default lifetime of this mount's leases and tokens, in seconds."""

    def max_ttl(self) -> int: ...

    def lease_ttl(self, lease: Lease, increment: int = 0) -> int:
        """Return the TTL, in seconds, that ``lease`` would get if it were issued or renewed now.

        Use it to set a matching expiration time in an external system.
        """

    def keep_deleted_for(self) -> float:
        """Return how many seconds deleted data can be restored for; 0 means that it cannot be."""

    async def require_free_space(self, size: int) -> None:
        """Raise Unavailable if storing ``size`` bytes would use the disk space that is reserved for deletions."""

    async def generate_password(self, policy: str) -> str:
        """Generate a password with a password policy. Raises InvalidRequest if there is no such policy."""

    async def follows_password_policy(self, policy: str, password: str) -> bool:
        """Return whether a password policy could have generated ``password``, or True if there is no such policy."""

    async def last_lockdown(self) -> str:
        """Return a value that changes with each lockdown. It is empty before the first one.

        Store it with a secret that is to be used later. If it has changed by then, the secret has leaked.
        """

    async def database_plugin(self, name: str, version: str, *, new: bool = False) -> Any:
        """Resolve the registered database plugin ``name``, or return None if the built-in plugin is used.

        The result is a ``PluginSpec``, the ``ProcessPool`` (see ``plugins/``), and the reason, if any, why this
        namespace may not use the plugin. ``new`` means that a connection is choosing its plugin now, and must then
        store the version. Raises InvalidRequest if the plugin cannot be resolved.
        """

    async def external_key(self, reference: str) -> ExternalKey:
        """Return the key ``CONFIG:KEY`` of ``sys/external-keys``. Raises InvalidRequest if there is none, or this mount
        may not use it."""

    async def fill_template(self, template: str, client: Client | None, *, wildcards: bool = False) -> str | None:
        """Fill in placeholders such as ``{{identity.entity.name}}`` for ``client``. Returns None if one has no value.

        Raises PermissionDenied if a value contains a slash, or ``*`` or ``+`` without ``wildcards``, because it could
        allow more than the template intends.
        """

    def cluster_id(self) -> str: ...

    def public_url(self) -> str:
        """Return the URL of this mount below the server's public address, or "" if the server has none."""

    def signs_listener(self) -> bool:
        """Return whether this mount issues the server's own TLS certificate, so that clients trust its CA for it."""

    async def listener_names(self) -> Collection[str]:
        """Return the host names and addresses of the certificates that the server's nodes get from its own mounts."""

    async def is_chain_revoked(self, certificates: Sequence[bytes]) -> bool:
        """Return whether a PKI mount of this namespace or a parent has revoked a certificate of a chain (DER, leaf
        first), or a CA above its last one. A disabled mount counts too, but the expiry of a lease does not."""

    def is_local(self) -> bool:
        """Return whether the mount was enabled with ``local``."""

    def allowed_headers(self) -> Collection[str]:
        """Return the headers that responses may set, from the mount's ``allowed_response_headers``."""

    async def entity(self, id: str) -> Mapping[str, Any] | None:
        """Return an entity with its ``aliases`` and ``groups`` in the format of the ``identity/`` API, or None."""

    async def wrap(self, data: Mapping[str, Any], ttl: int) -> WrapInfo:
        """Store ``data`` behind a single-use wrapping token that expires after ``ttl`` seconds."""

    async def transact[T](self, work: Callable[[View], Awaitable[T]], *, settles: Intent | None = None) -> T:
        """Run ``work`` on the mount's storage in a separate transaction, and retry it after a conflict.

        The intent ``settles`` is marked as complete in the same transaction. Raises Unavailable or StoreError on
        failure.
        """

    def schedule(self, storage: View, when: float, id: str) -> None:
        """Schedule a call of ``Engine.due`` with ``id`` at ``when`` (seconds since the epoch) or soon after.

        The schedule is stored in the transaction of ``storage``, the view that the engine was given. The call runs on
        the active node, in a transaction, and is retried if it fails. ``due`` must check that the work is still due,
        because the call can be late or may have been unscheduled.
        """

    def unschedule(self, storage: View, when: float, id: str) -> None:
        """Cancel what was scheduled for exactly ``when``."""

    def is_held(self) -> bool:
        """Return whether this server is a restored copy whose original may be running.

        An engine's own background tasks must then change nothing in other systems. Scheduled calls wait anyway.
        """

    def uses(self, engine: Engine) -> bool:
        """Return whether requests or leases may still reach ``engine``.

        They never do if it was set up by a request whose transaction was not committed.
        """

    def notify(
        self,
        event_type: str,
        path: str,
        describe: Callable[[], Mapping[str, str]] = dict,
        *,
        storage: View | None = None,
    ) -> None:
        """Like ``Request.notify``, for changes that no request has started, and for failures. ``path`` is relative to
        the mount. The event is sent when the transaction of ``storage`` is committed, or immediately without one."""

    def count_client(self, storage: View, names: Iterable[str]) -> None:
        """Count a client without a token, such as one that gets a certificate for these names over ACME, when the
        transaction of ``storage`` is committed. The server itself counts all clients that have a token."""

    def user_created(self, storage: View, name: str) -> None:
        """Clear the failed logins recorded for a new user's name, once the transaction of ``storage`` is committed."""

    async def revoke_other_sessions(self, req: Request, name: str) -> list[str] | None:
        """Revoke the sessions of the user with this alias name, except the caller's, in the transaction of ``req``.
        Call this only if the caller has proved that it knows the user's password. Pass on the returned warnings, which
        say that damaged storage may have hidden a session."""

    async def revoke_refresh_tokens(self, req: Request, name: str) -> None:
        """Revoke the OIDC refresh tokens and pending logins of the user with this alias name, in the transaction of
        ``req``. Call this when the user gets a new password."""

    async def account_deleted(self, req: Request, name: str, *, role_name: str = "") -> list[str]:
        """Revoke the tokens and leases of the deleted account with this alias name, except the caller's session, in the
        transaction of ``req``. ``role_name`` is only for AppRole. Pass on the returned warnings."""

    async def report_unconfirmed(self, path: str, internal: Mapping[str, Any], reason: str) -> None:
        """List a credential as abandoned, because it may still be valid in a system that the mount no longer reaches.

        ``path`` is the ID of its lease, or the full path of its role. Of ``internal``, only fields that name an account
        are shown, such as ``username``. ``reason`` is a clause such as "the mount now uses another server".
        """

    def intend(self, kind: str, details: Mapping[str, Any]) -> AbstractAsyncContextManager[Intent]:
        """Record an intent like ``Request.intend``, for external work that no request has started:

            async with system.intend("password", {"new": password}) as intent:
                await ...  # the other system changes it
                await system.transact(keep, settles=intent)

        If no transaction has settled the intent by the end of the block, or the server crashes, it is passed to the
        ``@recover`` method.
        """


@record_class(slots=True)
class Context:
    """The mount of an engine, and the services available to it."""

    mount_point: str = ""
    accessor: str = ""
    uuid: str = ""
    options: Mapping[str, str] = field(default_factory=dict)  # of the mount (KV: ``version``)
    clock: Clock = field(default_factory=SystemClock)
    system: System | None = None
    namespace: str = ""  # its path, such as ``team/``; empty for the root
    server_credentials: bool = False  # whether the mount may use the server's own; see clouds/server_credentials.py
    files: ServerFiles = NO_FILES  # the server files that its settings may refer to
    active: bool = True  # whether this server may write, unlike a standby
    problems: Problems = field(default_factory=Problems)

    def __post_init__(self) -> None:
        self.clock = as_clock(self.clock)

    def job(self, name: str, kind: str = "scheduled_job") -> Job:
        """Return the entry in the server's list of problems for the mount's background work ``name``.

        If ``name`` is the ID that ``Engine.due`` was called with, the next call that reports no failure clears it.
        """
        return self.problems.job(kind, f"{self.namespace}{self.mount_point}{name}")


_JOB_BACKOFF = Backoff(60.0, 600.0)  # leaves several attempts in the shortest rotation window


@runtime_checkable
class CertificateAuthority(Protocol):
    """An engine that ``System.is_chain_revoked`` consults."""

    async def has_revoked_certificate(self, storage: ReadView, der: bytes) -> bool: ...
    async def issuer_certificates(self, storage: ReadView, der: bytes) -> list[tuple[bytes, float]]: ...
    def login_entries(self, storage: ReadView) -> AsyncIterator[tuple[dict[str, bytes], float]]: ...


class Engine:
    """Base class of secrets engines and auth methods."""

    routes: ClassVar[tuple[Route, ...]] = ()
    path_fields: ClassVar[frozenset[str]] = frozenset()  # names of the ``path_field`` of all routes
    lease_kinds: ClassVar[Mapping[str, LeaseKind]] = {}
    help: ClassVar[str] = ""  # path-help for the mount itself
    replaces_damaged_entries: ClassVar[bool] = True
    """Whether a write or delete request may treat the damaged entry that it names as absent. See
    ``server/damage/requests.py``."""
    repair_rules: ClassVar[RepairRules] = RepairRules()
    """Which of the engine's entries a repair may take from a snapshot without the owner's consent. By default, none."""
    client_certificates: ClassVar[bool] = False
    """Whether the engine uses ``Request.peer_certificates``. Servers request client certificates only if a mount
    does.
    """
    _index: ClassVar[dict[tuple[str, str], list[Route]]] = {}  # by operation and literal first segment
    _matches: ClassVar[RecentCache[tuple[str, str], tuple[Route, dict[str, str]]]] = RecentCache(0)

    def __init__(self, context: Context) -> None:
        self.context = context
        self.clock = context.clock

    @property
    def system(self) -> System:
        """The services of the server. An engine without a server, as in its own tests, has none."""
        assert self.context.system is not None
        return self.context.system

    async def setup(self, storage: View) -> None:
        """Called in a transaction when the mount has been created, and again after every unseal."""

    async def hand_over(self, storage: View, options: Mapping[str, str]) -> None:
        """Prepare for a change of the mount's options. Called in the transaction that changes them.

        A new engine instance handles all requests after the commit. This one still receives requests until then, and
        those may write after the commit.
        """

    async def cleanup(self) -> None:
        """Called before the mount is removed or the server is sealed."""

    async def usage(self, storage: ReadView) -> Iterable[Value]:
        """Return gauges that take a while to read, such as the number of stored objects. The server updates them in its
        metrics every ``usage_gauge_period``."""
        return ()

    async def due(self, storage: View, id: str) -> None:
        """Perform the work that was scheduled under ``id`` with ``System.schedule``."""

    def retry_later(self, storage: View, id: str) -> None:
        """Schedule ``due`` again, after reporting its failure to ``context.job(id)``. The delay grows each time."""
        now, problem = self.clock.time(), self.context.job(id).problem
        self.system.schedule(storage, now + _JOB_BACKOFF.delay_after(now - problem.since if problem else 0.0), id)

    async def renew(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Return the renewed lease, using the ``@renew`` method of its kind."""
        kind = self.lease_kinds.get(lease.kind)
        if kind is None:
            raise UnsupportedOperation("lease is not renewable")
        if not kind.renew:
            return lease
        renewed: Lease = await getattr(self, kind.renew)(req, lease, increment)
        return renewed

    async def revoke(self, req: Request, lease: Lease) -> None:
        """Revoke what was issued under a lease, using the ``@revoke`` method of its kind. Without such a method, there
        is nothing to undo."""
        kind = self.lease_kinds.get(lease.kind)
        if kind is not None and kind.revoke:
            await getattr(self, kind.revoke)(req, lease)

    async def recover(self, req: Request, intent: Intent) -> None:
        """Undo or complete the work of an unsettled intent, using the ``@recover`` method of its kind, or else the
        ``@revoke`` method.
        """
        kind = self.lease_kinds[intent.kind]
        if kind.recover:
            await getattr(self, kind.recover)(req, intent)
        else:
            lease = Lease(intent.kind, internal=intent.details, id=intent.id, issue_time=intent.time)
            await getattr(self, kind.revoke)(req, lease)

    async def adopt(self, old: OldMount, new: NewMount) -> None:
        """Migrate the mount's data from a Vault or OpenBao server.

        By default, this calls the ``adopt`` function in the engine's adoption module. Raises NotAdopted if there is
        none.
        """
        await find_adopt_function(type(self))(self, old, new)

    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert a lease from the old server to a lease kind and ``internal`` data, or None if there is nothing to
        revoke.
        """
        return None

    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        """Return the ``Auth.internal`` data that ``renew_login`` needs for a token from the old server.

        ``internal`` is the old server's equivalent, and ``meta`` the token's metadata, such as ``username``. If
        something is missing, ``renew_login`` must reject the renewal later.
        """
        return internal

    async def login_role(self, req: Request, p: Any) -> str:
        """Return the role that a login with the parameters ``p`` requests, or an empty string.

        Override this if logins have roles, so that each role can have its own quotas. It need not verify credentials.
        """
        return ""

    async def is_exempt_from_lockout(self, req: Request, p: Any) -> bool:
        """Return whether user lockout does not apply to a login with the parameters ``p``.

        Return true only for a valid credential that is too random to guess, which a lockout would not protect.
        """
        return False

    def refusal(self, path: str, error: CaveauError) -> Response | None:
        """Return the response for a request that a rate limit rejected, or None for the default one.

        Override this if clients expect errors in another format.
        """
        return None

    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Revalidate a login when its token is renewed. Override this in auth methods.

        ``auth`` is the result of the login, with the token's current policies. Return the new result, or raise
        InvalidRequest to reject the renewal.
        """
        raise InvalidRequest("lease is not renewable")

    @override
    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        members = {name: member for base in reversed(cls.__mro__) for name, member in base.__dict__.items()}
        cls.lease_kinds = kinds(members, cls.__name__)
        cls.help = inspect.cleandoc(cls.__dict__.get("help") or cls.__doc__ or "")
        routes = [
            build_route(name, members[name], declaration)
            for name in sorted(members)
            for declaration in getattr(members[name], "__dict__", {}).get("_routes", ())
            if cls.offers(declaration)
        ]
        for route in routes:
            if route.exists and not inspect.iscoroutinefunction(getattr(cls, route.exists, None)):
                raise TypeError(f"{cls.__name__}.{route.handler}: {route.exists} is not a coroutine method")
        reject_duplicate_routes(cls, routes)
        routes.sort(key=lambda r: r.specificity)
        cls.routes = tuple(routes)
        cls.path_fields = frozenset(spec.key for route in routes if (spec := route.path_field))
        cls._matches = RecentCache(_MATCH_CACHE_SIZE, SHORT_IDLE_SECONDS)
        cls._index = index_routes(routes)

    @classmethod
    def offers(cls, declaration: Declaration) -> bool:
        """Return whether to include a declared route. Override this to omit inherited routes."""
        return True

    @classmethod
    def match(cls, op: str, path: str) -> tuple[Route, dict[str, str]]:
        """Return the route for ``op`` on ``path``, and the values it captures from the path.

        Raises UnsupportedPath, or UnsupportedOperation if the path exists only for other operations.
        """
        cached = cls._matches.get((op, path))
        if cached is not None:
            return cached
        first = path.partition("/")[0]
        for route in cls._candidates(op, first):
            if regex_match := route.regex.fullmatch(path):
                match = route, {k: v for k, v in regex_match.groupdict().items() if v is not None}
                if len(path) <= _MAX_CACHED_PATH_LENGTH:
                    cls._matches.put((op, path), match)
                return match
        allowed = [o for o in METHODS if any(route.regex.fullmatch(path) for route in cls._candidates(o, first))]
        raise UnsupportedOperation(allowed=allowed) if allowed else UnsupportedPath

    @classmethod
    def _candidates(cls, op: str, first: str) -> Sequence[Route]:
        """Return the routes of an operation that can match a path with this first segment."""
        return cls._index.get((op, first)) or cls._index.get((op, "")) or ()

    def needs_token(self, route: Route) -> bool:
        """Return whether ``route`` currently requires a token."""
        return route.auth

    async def has_case_sensitive_names(self, storage: ReadView) -> bool:
        """Return whether this mount is configured to distinguish letter case in names that routes declare as not
        case-sensitive."""
        return False

    def load(self, route: Route, captures: Mapping[str, str], data: Mapping[str, Any]) -> tuple[Params, list[str]]:
        """Parse the parameters of a request to ``route``, and return them with any warnings."""
        if route.op == "patch":
            route.params.reject_ignored_nulls(data)
        params, warnings = route.params.load(data, captures)
        if warnings:  # Each unknown field causes one.
            reject_misspelled_restrictions(params, data)
        return params, warnings

    async def handle(self, req: Request) -> Any:
        """Match, parse and call in one step, for tests and for callers without a pipeline."""
        op = "update" if req.op == "create" else req.op
        route, captures = self.match(op, req.path)
        params, _ = route.params.load(req.data, captures)
        return await getattr(self, route.handler)(req, params)

    @classmethod
    def first_segments(cls) -> frozenset[str]:
        """Return the first path segments of the visible routes. An empty string stands for any segment."""
        return frozenset(first_literal_segment(route.template) for route in cls.routes if not route.hidden)

    @classmethod
    def templates(cls, keep: Callable[[Route], bool]) -> list[str]:
        """Return the distinct templates of the routes for which ``keep`` is true."""
        return sorted({r.template for r in cls.routes if keep(r)})
