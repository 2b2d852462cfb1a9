"""Runs a request to an unsealed server through the steps in docs/development/design.md ("The request pipeline").

``Pipeline`` has them in this order:

- ``handle``: 1. audit
- ``_enter_namespace``: 2. namespace
- ``_route``: 3. route, canonical path, rate limits and the restriction of a login listener
- ``_run``: 4. transaction and 11. commit
- ``_execute``: 5. token, 6. policy, 7. parameters, 8. audit of the request, 9. engine, 10. token, lease and wrapping
"""

import contextlib
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from time import perf_counter
from typing import Any, Final, NoReturn

from ...common.errors import (
    CaveauError,
    InvalidCredentials,
    InvalidRequest,
    LoginRefused,
    MultipleErrors,
    NotFound,
    PermissionDenied,
    RateLimited,
    ServiceUnreachable,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
    forget_traceback,
)
from ...framework import Params, Response, View
from ...framework.metrics import Timing
from ...framework.trials import wants_advice
from ...framework.vault_types import compare_request
from ...storage.transactions.store import Transaction
from ...storage.transactions.transaction import begin_revocation
from ..access.approvals.control_group import NeedsApproval
from ..access.held import (
    EARLIER_LEASES_REMAIN,
    RevocationHeld,
    collecting_lease_owners,
    only_revokes,
    removes_credential,
)
from ..access.policy import Decision
from ..access.requests.envelope import is_empty
from ..access.requests.login_listener import check_own_account, check_served
from ..access.requests.privileged import root_view
from ..access.requests.request import AfterCommit, CoreRequest, LogicalRequest
from ..access.requests.uncancelled import run_to_completion
from ..access.wrapping.wrapping import (
    WRAPPING_TOKEN_PATHS,
    invalid_token_error,
)
from ..audit import Broker
from ..audit.client_counts.counter import ClientCounter
from ..mounts.canonical import ResolvedPath
from ..mounts.mounts import Mount
from ..mounts.route_groups import route_method
from ..namespaces.namespaces import Namespaces
from ..namespaces.tenant import Tenant
from .authorization import (
    authenticate,
    authorize,
    error_without_route,
    load_policies,
)
from .call import WRITES, Call, Execute, Restart, new_call
from .call_checks import authorize_path, check_existence, look_up_token
from .completion import complete_response
from .denial_hints import key_shares_hint
from .failed_logins import FailedLogins
from .help import is_public, serve_help
from .preconditions import check_absence
from .rate_limits import is_rate_limited, quota_owner
from .references import missing_policies
from .resolution import resolve_request, validate_path
from .token_uses import TokenUses
from .transactions import hold_for_approval, run_in_transaction

_log = logging.getLogger("caveau.server.pipeline")
_NAMESPACE_IGNORED_WARNING: Final = (
    "This server has no namespaces, so the namespace in the request was ignored. If it comes from "
    "VAULT_NAMESPACE, unset that variable."
)


class Pipeline:
    def __init__(
        self,
        namespaces: Namespaces,
        audit: Broker,
        clients: ClientCounter,
        is_public_status: Callable[[LogicalRequest], bool],
        despite_damage: Callable[[Execute, View, Call, list[AfterCommit] | None], Awaitable[Response | Restart]],
    ) -> None:
        """``is_public_status`` recognizes the unauthenticated status requests, which are not audited.

        ``despite_damage`` decides what a request does if it reads a damaged entry.
        """
        self._attempt = partial(despite_damage, self._execute)
        self._audit, self._is_public_status = audit, is_public_status
        self._current = namespaces.current
        self._namespaces = namespaces
        self.clients = clients
        self._token_uses = TokenUses()
        self._failed_logins = FailedLogins()
        metrics = namespaces.metrics
        self._token_lookup_timing = metrics.timing("token.lookup")
        self._fetch_acl_timing = metrics.timing("core.fetch_acl_and_token")
        self._check_token_timing = metrics.timing("core.check_token")

    # Step 1: audit

    def handle(self, request: LogicalRequest) -> Awaitable[Response]:
        """Handle a request, and audit it if any audit device is enabled. Raises CaveauError."""
        try:
            validate_path(request)
        except InvalidRequest as error:
            return self._reject_path(request, str(error))
        audit = self._audit
        if audit.devices and not self._is_public_status(request):
            if request.is_gate_check:
                return self._audit_if_denied(request)
            return audit.record(self._enter_namespace, self._namespaces.root, request)
        return self._handle_unaudited(request)

    async def _audit_if_denied(self, request: LogicalRequest) -> Response:
        """Handle a check of the gate, which changes nothing. If it denies a user, repeat it with the audit log."""
        try:
            return await self._enter_namespace(request)
        except PermissionDenied as error:
            forget_traceback(error)
        return await self._audit.record(self._enter_namespace, self._namespaces.root, request)

    async def _reject_path(self, request: LogicalRequest, problem: str) -> NoReturn:
        await self.audit_rejection(request, problem, is_counted=request.parent is not None)
        raise InvalidRequest(problem)

    async def audit_rejection(self, request: LogicalRequest, problem: str, *, is_counted: bool = False) -> None:
        """Audit a malformed request. It does nothing and reveals nothing, so a failing device is no error.

        Rate limits keep anonymous clients from filling the log. ``is_counted`` means that they have been applied.
        """

        async def reject(request: LogicalRequest) -> NoReturn:
            if not is_counted:
                await self.apply_rate_limit(request)
            raise InvalidRequest(problem)

        if self._audit.devices and not self._is_public_status(request):
            try:
                await self._audit.record(reject, self._namespaces.root, request)
            except CaveauError as error:
                forget_traceback(error)

    async def _handle_unaudited(self, request: LogicalRequest) -> Response:
        """Handle a request without auditing it, unless it enables the first audit device: that logs its response."""
        response = await self._enter_namespace(request)
        if request.outcome.audit is not None:
            record, request.outcome.audit = request.outcome.audit, None
            record.response = response
            await record.write_and_wait()
        return response

    # Step 2: namespace

    def _enter_namespace(self, request: LogicalRequest) -> Awaitable[Response]:
        """Route a request in its namespace. Skips the lookup if only the root exists and none was requested."""
        if request.namespace or self._namespaces.tree:
            return self._select_namespace(request)
        return self._route(self._namespaces.root, request)

    async def _select_namespace(self, request: LogicalRequest) -> Response:
        """Look up the request's namespace by header and path, and route the request there."""
        namespaces = self._namespaces
        namespace_ignored = bool(request.namespace) and namespaces.tree.unused
        tenant, request = await self._select_or_count(request)
        namespaces.in_progress.begin(tenant.namespace.id)
        try:
            response = await self._route(tenant, request)
            # A warning would turn Vault's 204 into 200, which only a client that has asked for advice expects.
            if namespace_ignored and request.op in WRITES and (wants_advice(request.headers) or not is_empty(response)):
                response.warnings = [_NAMESPACE_IGNORED_WARNING, *response.warnings]
            return response
        finally:
            namespaces.in_progress.end(tenant.namespace.id)

    async def _select_or_count(self, request: LogicalRequest) -> tuple[Tenant, LogicalRequest]:
        """Like ``Namespaces.select``. A request for a missing or locked namespace is audited too, so it counts against
        the rate limits of the root namespace."""
        try:
            return await self._namespaces.select(request)
        except NotFound, Unavailable:
            if self._current.quotas.limits_rates and is_rate_limited(request):
                root = self._namespaces.root
                await self._enforce_rate_limit(root, *await resolve_request(root, request))
            raise

    # Step 3: route, canonical path and rate limits

    async def _route(self, tenant: Tenant, request: LogicalRequest) -> Response:
        """Find the request's mount and route, apply the rate limit quotas, and run the request."""
        request, resolved = await resolve_request(tenant, request)
        if self._current.quotas.limits_rates:
            is_limited = is_rate_limited(request)
            removes_access = resolved.route is not None and resolved.route.removes_access
            request.outcome.exempts_subrequests = removes_access or not is_limited
            if is_limited:
                await self._enforce_rate_limit(tenant, request, resolved)
        if request.login_listener:
            check_served(request, resolved.route)
        if request.op == "help":
            return await serve_help(tenant, request, self._token_uses)
        if request.op in WRITES and request.path.endswith("/"):  # the path is a folder, or its name is missing
            raise InvalidRequest("cannot write to a path ending in '/'")
        if resolved.problem is not None:
            raise await self._routing_error(tenant, request, resolved)
        if request.path in WRAPPING_TOKEN_PATHS:  # the paths that operate on a wrapping token
            control_group_token = await tenant.wrapping.check_token(request)
            if control_group_token is not None:
                await tenant.control_groups.check(tenant.store, control_group_token)
        call = new_call(tenant, request, resolved)
        if request.refused:
            return await self._reject_unread_body(call)

        try:
            result = await self._run(call)
        except InvalidRequest, PermissionDenied, RateLimited:
            self._failed_logins.log_if_login(call)
            raise
        if isinstance(result, Restart):
            # The token has a use limit. A use counts even if the request fails and is rolled back, so it is committed
            # in a transaction of its own before the request runs again. With ``call.token`` set, it cannot restart.
            async with self._token_uses.count(tenant, request) as call.token:
                result = await self._run(call)
            assert not isinstance(result, Restart)
        return result

    async def _enforce_rate_limit(
        self, tenant: Tenant, request: LogicalRequest, resolved: ResolvedPath, *, has_body: bool = True
    ) -> None:
        owner = partial(quota_owner, tenant, request, resolved)
        await tenant.quota_enforcer.enforce_rate_limit(request, resolved, owner, has_body=has_body)

    # Steps 4 and 11: transaction and commit

    async def _run(self, call: Call) -> Response | Restart:
        """Execute a request, in a transaction if it writes, or store it if a control group must approve it first.

        A request with effects outside the store is never interrupted, although its commit can be rejected.
        """
        parent = call.request.parent
        try:
            if parent is not None:  # a subrequest shares the view or transaction of its parent
                if call.has_external_effects and parent.handler is None:
                    raise TypeError(f"a subrequest cannot be rolled back: {call.request.op} {call.request.path}")
                return await self._attempt(root_view(parent), call, parent.after_commit)
            if call.has_external_effects and call.mount.point == "sys/":  # other mounts wait for external systems
                call.request.lift_time_limit()
            if call.route.writes or (call.request.wrap_ttl and self._namespaces.active):
                execution: Awaitable[Response | Restart] = run_in_transaction(call, self._attempt)
            else:
                execution = self._attempt(call.tenant.store, call, None)
            if self._namespaces.hooks.is_held():
                execution = _execute_during_hold(call, execution)
            return await (run_to_completion(execution) if call.has_external_effects else execution)
        except NeedsApproval as required_approval:
            # Like PermissionDenied, this comes from the policy check or from inside a handler (see ``uses_sudo``), and
            # has rolled back the transaction. The pending request is stored in a new one.
            return await hold_for_approval(call, required_approval)

    # Steps 5 to 10

    async def _execute(
        self, view: View, call: Call, after_commit: list[AfterCommit] | None = None, *, handler_view: View | None = None
    ) -> Response | Restart:
        """Authenticate and authorize a request, call its handler, and complete the response.

        ``view`` is the transaction if the request writes, and this then runs again after each conflict. The handler
        adds to ``after_commit``, which is None without a transaction. Returns Restart before doing anything if a use of
        the token must be counted first. ``handler_view`` replaces ``view`` for the handler.
        """
        req = call.engine_request(handler_view or view, after_commit)
        started_at = perf_counter()

        # 5. Token
        if (restart := await look_up_token(view, req, call)) is not None:
            return restart

        # 6. Policy
        decision = parsed = None
        if call.needs_token:
            decision, parsed = await self._check_policies(req, call, started_at)
            if call.route.revokes and call.request.parent is None:
                begin_revocation(view)
            started_at = perf_counter()  # the engine's metrics exclude these checks
        else:
            call.request.outcome.timed_as_login = call.mount.entry.table == "auth"

        # 7. Parameters, unless the existence check has already parsed them
        params, warnings = parsed or call.mount.engine.load(call.route, call.captures, req.data)
        compare_request(call.route, call.captures, req.data, is_subrequest=call.request.parent is not None)

        if call.route.external and removes_credential(call.route):
            await call.tenant.revocations.check_hold()

        # 8. Audit of the request, and 9. Engine
        writes = after_commit is not None
        if call.route.login and call.verifies_credentials and (username := getattr(params, call.route.login)):
            if call.request.login_listener and call.needs_token:
                check_own_account(req, username)
            if call.request.outcome.audit is not None:
                call.request.outcome.audit.set_routing(req, decision)
            # The lockout comes first, so that a flood of logins that it refuses can be summarized in the logs.
            result = await call.tenant.logins.attempt(
                req, username, lambda *_: self._call_engine(req, call, params, decision, writes, perf_counter()), params
            )
        else:
            result = await self._call_engine(req, call, params, decision, writes, started_at)
        if call.route.op == "delete" and isinstance(view, Transaction):
            await view.check_deletions()
        elif after_commit is not None and decision and not call.request.parent and wants_advice(call.request.headers):
            warnings = [*warnings, *await missing_policies(call.tenant, req, params)]

        # 10. Token, lease and wrapping
        return await complete_response(self._namespaces, req, call, decision, result, warnings)

    async def _check_policies(
        self, req: CoreRequest, call: Call, started_at: float
    ) -> tuple[Decision, tuple[Params, list[str]] | None]:
        """Authorize a request that needs a token, and count its client. Raises PermissionDenied or NeedsApproval.

        Also returns the parameters with their warnings, if the route's existence check had to parse them.
        """
        route = call.route
        if req.token is None:
            raise (
                PermissionDenied(hint=key_shares_hint(route)) if route.by_shares else invalid_token_error(call.request)
            )
        authenticated_at = perf_counter()
        await load_policies(call.tenant, req)
        policies_loaded_at = perf_counter()
        parsed = await check_existence(req, call) if route.exists else None
        decision = authorize(req, route)
        call.request.outcome.authorized = True
        if self.clients.enabled:
            self.clients.count_token(req.token, local_only=route.node == "this")
        self._check_token_timing.observe(perf_counter() - started_at)
        self._token_lookup_timing.observe(authenticated_at - started_at)
        self._fetch_acl_timing.observe(policies_loaded_at - started_at)
        return decision, parsed

    async def _call_engine(
        self, req: CoreRequest, call: Call, params: Params, decision: Decision | None, writes: bool, started_at: float
    ) -> Any:
        """Audit the request, call the route's handler and return its result. Its metric and trace span begin at
        ``started_at``."""
        request, mount, route = call.request, call.mount, call.route
        if (record := request.outcome.audit) is not None and record.begin_handler(
            req, decision, changes=writes or call.changes_state(req.op)
        ):
            await record.write_and_wait()
            started_at = perf_counter()  # the engine's metrics exclude the audit devices
        if request.only_creates:
            await check_absence(req, call)
        timing = mount.timings.get(req.op) or self._create_route_timing(mount, req.op)
        parent, call.has_reached_engine = request.parent, True
        handler = (parent and parent.handler) or route_method(mount.engine, route, route.handler)
        try:
            return await handler(req, params)
        except (InvalidCredentials, LoginRefused, ServiceUnreachable) as error:
            if error.reason:
                _log.warning("login at %.512s was denied: %.512s", request.path, error.reason)
            raise
        finally:
            timing.observe(perf_counter() - started_at)
            if request.outcome.span is not None:
                request.outcome.span.handled(mount, route, started_at)

    def _create_route_timing(self, mount: Mount, op: str) -> Timing:
        name = f"route.{op}.{mount.point.replace('/', '-')}"
        return mount.timings.setdefault(op, self._namespaces.metrics.timing(name))

    # Requests that do not reach an engine

    async def _routing_error(self, tenant: Tenant, request: LogicalRequest, resolved: ResolvedPath) -> CaveauError:
        """Return the error for a request without a route, without revealing mounts to an unauthorized caller."""
        error, resolved.problem = resolved.problem, None  # otherwise its traceback would be a reference cycle
        assert error is not None
        if resolved.mount is not None:
            if is_public(resolved.mount, resolved.relative):
                return error
            if isinstance(error, UnsupportedPath | UnsupportedOperation):
                error.args = MultipleErrors(str(error)).args
            elif resolved.mount.point == "sys/" or isinstance(error, Unavailable):  # reveals no other mount
                return error
        token = await self._token_uses.authenticate_and_count(tenant, request)
        return await error_without_route(tenant, token, request, error)

    async def _reject_unread_body(self, call: Call) -> NoReturn:
        """Reject a request that failed ``check_sender``.

        The checks are repeated here, so that the denial is audited and counts as a use of the token. If they now pass,
        the request still cannot run without its body, and the client is told to retry.
        """
        if call.needs_token:
            call.token = await self._token_uses.authenticate_and_count(call.tenant, call.request)
            if call.token is None:
                raise invalid_token_error(call.request)
            await authorize_path(call)
        raise Unavailable(
            "the permissions or configuration for this request changed while it was being processed; try again"
        )

    # Checks that the HTTP edge makes outside these steps

    async def check_sender(self, request: LogicalRequest) -> str:
        """Check namespace, route, token and policies before a large body is read, and identify the sender.

        Raises CaveauError if the request would fail with any body. Returns the token's entity ID, or its hash if it has
        no entity. Returns an empty string for an unauthenticated path, and for a wrapping token, because anyone can get
        any number of those from an unauthenticated route.
        """
        validate_path(request)
        tenant, request = await self._namespaces.select(request)
        request, resolved = await resolve_request(tenant, request)
        if self._current.quotas.limits_rates:
            await self._enforce_rate_limit(tenant, request, resolved, has_body=False)
        if request.login_listener:
            check_served(request, resolved.route)
        if resolved.problem is not None:
            raise UnsupportedPath
        call = new_call(tenant, request, resolved)
        if not call.needs_token:
            return ""
        if not request.token or (token := await authenticate(tenant, tenant.store, request)) is None:
            raise invalid_token_error(request)
        if self._namespaces.active or not token.num_uses:  # a denial is a use, which only the active node can count
            call.token = token
            await authorize_path(call)
        if token.is_wrapping:
            return ""
        return token.entity_id or tenant.tokens.hash(request.token)

    async def apply_rate_limit(self, request: LogicalRequest) -> None:
        """Apply the rate limit quotas to a request that is handled outside the pipeline. Raises RateLimited."""
        if self._current.quotas.limits_rates:
            with contextlib.suppress(NotFound, Unavailable):  # there is no such namespace, or it is locked
                tenant, request = await self._select_or_count(request)
                await self._enforce_rate_limit(tenant, *await resolve_request(tenant, request))


async def _execute_during_hold(call: Call, execution: Awaitable[Response | Restart]) -> Response | Restart:
    """Raise RevocationHeld after the commit if the request has revoked a token whose leases must remain."""
    with collecting_lease_owners() as owners:
        result = await execution
    tenant = call.tenant
    await tenant.revocations.revoke_held_leases_of(owners)
    if call.route.revokes and not owners.has_revoked_token and isinstance(result, Response):
        # This may repeat a request that has failed above. Its tokens are gone, so they cannot be told from others.
        descendants = tenant.routing.tree.children(tenant.namespace, deep=True)
        if await tenant.revocations.keeps_earlier_leases([tenant.namespace, *descendants]):
            if only_revokes(call.route):
                raise RevocationHeld(EARLIER_LEASES_REMAIN)
            result.warnings = [*result.warnings, EARLIER_LEASES_REMAIN]  # An error would withhold a new credential.
    return result
