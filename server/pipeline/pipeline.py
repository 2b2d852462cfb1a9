"""The steps of a request to an unsealed server, in the order in which they run.

1. audit: the response is recorded before it is sent (``handle``)
2. namespace (``_in_namespace``)
3. route, canonical path and rate limits (``_on_route``)
4. transaction, if the request writes (``transactions.commit``). The next steps run in it, again after a conflict
5. token, policies, parameters, audit of the request, engine, token or lease, and wrapping (``_execute``)
6. commit
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from functools import partial
from time import perf_counter
from typing import Any, Final, NoReturn

from ...framework import Auth, Lease, Params, Response, View
from ...framework.errors import (
    CaveauError,
    InvalidCredentials,
    InvalidRequest,
    LoginRefused,
    MultipleErrors,
    NeedsLeader,
    NotFound,
    PermissionDenied,
    ServiceUnreachable,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
)
from ...framework.hosted import HostedEngine
from ...framework.limits import lesser
from ...framework.metrics import Timing
from ..audit import Broker
from ..clients.counter import ClientCounter
from ..logins.logins import attempt, log_in
from ..mounts.canonical import ResolvedPath, path_problem, resolve
from ..mounts.mounts import Mount
from ..namespaces.namespaces import Namespaces
from ..namespaces.tenant import Tenant
from ..policy import Decision
from ..requests import control_group
from ..requests.control_group import NeedsApproval
from ..requests.limiting import admit, admit_lease
from ..requests.request import AfterCommit, CoreRequest, Incoming
from ..requests.uncancelled import run_to_end
from ..requests.wrapping import ABOUT_ONE, WRAPPING_POLICY, check, has_content, refusal, wrap
from ..tokens.tokens import TokenEntry
from .authorization import (
    DENIED,
    authenticate,
    authorize,
    authorize_without_body,
    error_without_route,
    filter_keys,
    load_policies,
)
from .call import WRITES, Call
from .help import help_for, is_public
from .path_fields import complete_path
from .refusals import for_holders_of_shares
from .transactions import commit

_log = logging.getLogger("caveau.server.pipeline")
_CREATE_OR_UPDATE: Final = ("create", "update")
_NO_NAMESPACES: Final = (
    "This server has no namespaces, so the one that the request names was ignored. If it comes from VAULT_NAMESPACE, "
    "unset this variable."
)


class _LimitedToken(Exception):
    """The token has limited uses, and one must be counted first."""


class Pipeline:
    """Answers the requests to an unsealed server."""

    def __init__(
        self,
        namespaces: Namespaces,
        audit: Broker,
        clients: ClientCounter,
        is_public_status: Callable[[Incoming], bool],
    ) -> None:
        self._audit, self._is_public_status = audit, is_public_status
        self._current = namespaces.current
        self._namespaces = namespaces
        self.clients = clients
        self._in_use = Counter[str]()  # how many requests in progress use a token whose uses are limited
        metrics = namespaces.metrics
        self._looked_up = metrics.timing("token.lookup")
        self._fetched = metrics.timing("core.fetch_acl_and_token")
        self._checked = metrics.timing("core.check_token")

    def handle(self, incoming: Incoming) -> Awaitable[Response]:
        """Answer a request, and record it if there are audit devices. Raises CaveauError."""
        _validate(incoming)
        audit = self._audit
        if audit.devices and not self._is_public_status(incoming):
            return audit.record(self._in_namespace, self._namespaces.root, incoming)
        return self._unrecorded(incoming)

    async def _unrecorded(self, incoming: Incoming) -> Response:
        response = await self._in_namespace(incoming)
        if incoming.outcome.audit is not None:  # this request has enabled the first device
            record, incoming.outcome.audit = incoming.outcome.audit, None
            record.response = response
            await record.recorded()
        return response

    async def check_sender(self, incoming: Incoming) -> str:
        """Raise CaveauError if a request fails whatever its body contains, which has not been read yet. Returns who
        sends it: the entity of its token, or the token if it has none. Empty if the path needs no token, and for a
        wrapping token, because anyone can get any number of these from a public route."""
        _validate(incoming)
        tenant, incoming = await self._namespaces.select(incoming)
        incoming, resolved = await _canonical(tenant, incoming)
        if self._current.quotas.limits_rates:
            await admit(self._current.quotas, tenant, incoming, resolved, has_body=False)
        if resolved.problem is not None:
            raise UnsupportedPath
        call = _call(tenant, incoming, resolved)
        if not call.needs_token:
            return ""
        if not incoming.token or (token := await authenticate(tenant, tenant.store, incoming)) is None:
            raise refusal(incoming)
        if self._namespaces.active or not token.num_uses:  # only the active node can count the use of a refusal
            call.token = token
            await _check_path(call)
        if token.policies == (WRAPPING_POLICY,):
            return ""
        return token.entity_id or tenant.tokens.hash(incoming.token)

    async def limit(self, incoming: Incoming) -> None:
        """Count a request that is answered without the steps above. Raises RateLimited."""
        if self._current.quotas.limits_rates:
            with contextlib.suppress(NotFound, Unavailable):  # there is no such namespace, or it is locked
                tenant, incoming = await self._namespaces.select(incoming)
                await admit(self._current.quotas, tenant, *await _canonical(tenant, incoming))

    def _in_namespace(self, incoming: Incoming) -> Awaitable[Response]:
        """Find the namespace. Most servers have only the root."""
        if incoming.namespace or self._namespaces:
            return self._in_selected_namespace(incoming)
        return self._on_route(self._namespaces.root, incoming)

    async def _in_selected_namespace(self, incoming: Incoming) -> Response:
        namespaces = self._namespaces
        ignores = bool(incoming.namespace) and namespaces.unused
        tenant, incoming = await namespaces.select(incoming)
        namespaces.in_progress.begin(tenant.namespace.id)
        try:
            response = await self._on_route(tenant, incoming)
            if ignores and incoming.op in WRITES:
                response.warnings = [_NO_NAMESPACES, *response.warnings]
            return response
        finally:
            namespaces.in_progress.end(tenant.namespace.id)

    async def _on_route(self, tenant: Tenant, incoming: Incoming) -> Response:
        """Find the mount and its route, and execute the request there."""
        incoming, resolved = await _canonical(tenant, incoming)
        if self._current.quotas.limits_rates and (incoming.within is None or incoming.within.after_commit is not None):
            # A search would otherwise use up the limit of its caller: it requests all that it shows.
            await admit(self._current.quotas, tenant, incoming, resolved)
        if incoming.op == "help":
            return await self._help(tenant, incoming)
        if incoming.op in WRITES and incoming.path.endswith("/"):  # the path is a folder, or its name is missing
            raise InvalidRequest("cannot write to a path ending in '/'")
        if resolved.problem is not None:
            raise await self._routing_error(tenant, incoming, resolved)
        if incoming.path in ABOUT_ONE:
            waiting = await check(tenant, incoming)
            if waiting is not None:
                await control_group.check(tenant, tenant.store, waiting)
        call = _call(tenant, incoming, resolved)
        if incoming.refused:
            return await self._refuse(call)
        try:
            try:
                return await self._start(call)
            except _LimitedToken:
                async with self._use(tenant, incoming) as call.token:
                    try:
                        return await self._start(call)
                    except NeedsApproval as held:
                        return await _hold(call, held)
        except NeedsApproval as held:
            return await _hold(call, held)

    async def _routing_error(self, tenant: Tenant, incoming: Incoming, resolved: ResolvedPath) -> CaveauError:
        """Return the error for a request without a route."""
        problem, resolved.problem = resolved.problem, None  # otherwise its traceback would be a reference cycle
        assert problem is not None
        if resolved.mount is not None:
            if is_public(resolved.mount, resolved.relative):
                return problem
            if isinstance(problem, UnsupportedPath | UnsupportedOperation):
                problem.args = MultipleErrors(str(problem)).args
            elif resolved.mount.point == "sys/" or isinstance(problem, Unavailable):  # reveals no other mount
                return problem
        return await error_without_route(tenant, await self._spend(tenant, incoming), incoming, problem)

    def _start(self, call: Call) -> Awaitable[Response]:
        """Execute a request, in a transaction if it writes, and to its end if it has effects outside the store."""
        if (within := call.incoming.within) is not None:
            if call.has_external_effects and within.handler is None:
                raise TypeError(f"a further request cannot be undone: {call.incoming.op} {call.incoming.path}")
            return self._execute(within.view, call, within.after_commit)
        if call.route.writes or (call.incoming.wrap_ttl and self._namespaces.active):
            work = commit(call, self._execute)
        else:
            work = self._execute(call.tenant.store, call)
        return run_to_end(work) if call.has_external_effects else work

    async def _execute(self, view: View, call: Call, hooks: list[AfterCommit] | None = None) -> Response:
        """The steps from the token to the response. ``hooks``: see ``CoreRequest.after_commit``."""
        incoming, route, record = call.incoming, call.route, call.incoming.outcome.audit
        req = call.request(view, hooks)
        loaded: tuple[Params, list[str]] | None = None
        decision: Decision | None = None
        began = checked = perf_counter()
        if call.token is not None:  # one of its uses was counted
            if await call.tenant.tokens.by_key(view, call.token.key) is None:  # it was revoked since
                raise PermissionDenied
            req.client = req.token = call.token
        elif incoming.token:
            req.client = req.token = token = await authenticate(call.tenant, view, incoming)
            if token is not None and token.num_uses and call.needs_token:
                raise _LimitedToken
        if call.needs_token:
            if req.token is None:
                raise PermissionDenied(hint=for_holders_of_shares(route)) if route.by_shares else refusal(incoming)
            looked_up = perf_counter()
            await load_policies(req)
            fetched = perf_counter()
            if route.exists:
                loaded = await _create_or_update(req, call)
            decision = authorize(req, route)
            if self.clients.enabled:
                self.clients.note(req.token, here=route.node == "this")
            checked = perf_counter()
            self._looked_up.observe(looked_up - began)
            self._fetched.observe(fetched - began)
            self._checked.observe(checked - began)
        else:
            incoming.outcome.login = call.mount.entry.table == "auth"
        params, warnings = loaded or call.mount.engine.load(route, call.captures, req.data)
        if record is not None and record.begins(req, decision, changes=hooks is not None or call.has_external_effects):
            await record.recorded()
            checked = perf_counter()  # exclude the time of audit devices from the engine's time
        answer = await self._call_engine(req, call, params, checked)
        response = answer if isinstance(answer, Response) else Response(data=answer)
        if call.needs_token and response.status in (0, 200):  # as in Vault, which names it in no other answer
            response.mount_type = call.mount.entry.type
        if type(response.auth) is Auth:
            await log_in(req, response)
        if response.lease is not None:
            await self._issue_lease(req, call, response.lease, response)
        if decision is not None and decision.filter_path:
            await filter_keys(req, decision.filter_path, response)
        if warnings and (answer is not None or req.op != "delete"):
            response.warnings = [*warnings, *response.warnings]
        if (incoming.wrap_ttl or response.wrap_ttl) and call.supports_wrapping and has_content(response):
            if not self._namespaces.active:
                raise NeedsLeader
            ttl = lesser(incoming.wrap_ttl or 0, response.wrap_ttl)
            # A public route counts no use of a token, and anyone can get a wrapping token from such a route.
            public = not (call.needs_token or response.auth) and (req.token is None or bool(req.token.num_uses))
            return await wrap(call.tenant, view, response, incoming.requested_path, ttl, incoming.id, public=public)
        return response

    async def _spend(self, tenant: Tenant, incoming: Incoming) -> TokenEntry | None:
        """The token of a request that does not reach an engine, with one use counted; None without a valid token."""
        token = await authenticate(tenant, tenant.store, incoming) if incoming.token else None
        if incoming.outcome.audit is not None:
            incoming.outcome.audit.token = token
        if token is not None and token.num_uses:
            async with self._use(tenant, incoming):
                pass
        return token

    @contextlib.asynccontextmanager
    async def _use(self, tenant: Tenant, incoming: Incoming) -> AsyncIterator[TokenEntry]:
        """Count one use of a token, whatever becomes of the request. It is revoked after its last use, when all
        requests that used it have ended."""
        key = tenant.tokens.hash(incoming.token)
        self._in_use[key] += 1
        incoming.outcome.wrote = True
        try:
            token = await tenant.store.run(lambda txn: tenant.tokens.use(txn, key))
            if token is None:
                raise refusal(incoming)
            yield token
        finally:
            self._in_use[key] -= 1
            if not self._in_use[key]:
                del self._in_use[key]
                with contextlib.suppress(Unavailable):  # its uses stay counted, and the request can be answered
                    await tenant.store.run(lambda txn: tenant.tokens.end_spent(txn, key))

    async def _refuse(self, call: Call) -> NoReturn:
        """Refuse a request whose body was not read, for the reason that ``check_sender`` has found."""
        if call.needs_token:
            call.token = await self._spend(call.tenant, call.incoming)
            if call.token is None:
                raise refusal(call.incoming)
            await _check_path(call)
        raise Unavailable("what this request needs has just changed; try again")

    async def _call_engine(self, req: CoreRequest, call: Call, params: Params, began: float) -> Any:
        """Call the handler of the route, and return its answer. ``began``: when the checks had ended."""
        incoming, mount, route = call.incoming, call.mount, call.route
        timing = mount.timings.get(req.op) or self._timing(mount, req.op)
        within = incoming.within
        handler = (within and within.handler) or getattr(mount.engine, route.handler)
        try:
            if route.login and (name := getattr(params, route.login)):
                return await attempt(req, name, handler, params)
            return await handler(req, params)
        except (InvalidCredentials, LoginRefused, ServiceUnreachable) as error:
            if error.reason:
                _log.warning("a login at %s was refused: %s", incoming.path, error.reason)
            raise
        finally:
            timing.observe(perf_counter() - began)
            if incoming.outcome.span is not None:
                incoming.outcome.span.handled(mount, route, began)

    def _timing(self, mount: Mount, op: str) -> Timing:
        name = f"route.{op}.{mount.point.replace('/', '-')}"
        return mount.timings.setdefault(op, self._namespaces.metrics.timing(name))

    async def _issue_lease(self, req: CoreRequest, call: Call, lease: Lease, response: Response) -> None:
        """Store the lease from an engine's response, and add it to the answer."""
        leases, mount = call.tenant.leases, call.tenant.router.current(call.mount)
        leases.identify(mount, call.path, lease)
        if call.route.external:
            call.made = lease
        if self._current.quotas.limits_leases:
            await admit_lease(req)
        life = await leases.give(req.root, mount, lease, req.token)
        req.on_commit(partial(leases.changed, "issue", lease.id))
        response.lease_id, response.renewable, response.lease_duration = lease.id, lease.renewable, life.ttl
        response.warnings = [*response.warnings, *life.warnings]

    async def _help(self, tenant: Tenant, incoming: Incoming) -> Response:
        """The help for a path. Every valid token can read it, except for mounts that its policies do not mention."""
        found = tenant.router.match(incoming.path)
        if found is None or not is_public(*found):
            token = await self._spend(tenant, incoming)
            if token is None:
                raise refusal(incoming)
            point = found[0].point if found else incoming.path
            if not (await tenant.acl(token)).grants_under(tenant.below(token, point)):
                raise PermissionDenied(DENIED)
        if found is None:
            raise UnsupportedPath(f'no handler for route "{incoming.path}". route entry not found.')
        if isinstance(engine := found[0].engine, HostedEngine):
            return Response(data=await engine.describe(found[1]), bare=True)
        return await asyncio.to_thread(help_for, *found)  # the first time, it reads files


def _validate(incoming: Incoming) -> None:
    """Raise InvalidRequest if the path of a request or subrequest is not valid."""
    problem = path_problem(incoming.op, incoming.path)
    if problem and not (incoming.within is not None and incoming.within.stored_name):
        raise InvalidRequest(problem)


async def _canonical(tenant: Tenant, incoming: Incoming) -> tuple[Incoming, ResolvedPath]:
    """Find the route of a request. Returns the request with its canonical path, which all later steps use."""
    resolved = await resolve(tenant.router, tenant.store, incoming.op, incoming.path)
    if resolved.mount is not None and not resolved.mount.engine.path_fields.isdisjoint(incoming.data):
        try:
            incoming = complete_path(incoming, resolved)
            resolved = await resolve(tenant.router, tenant.store, incoming.op, incoming.path)
        except InvalidRequest as error:  # reported after the token is checked, because it reveals the mount
            resolved.route, resolved.problem = None, error.with_traceback(None)
    if resolved.path != incoming.path:
        incoming = replace(incoming, path=resolved.path, original_path=incoming.path)
    if incoming.outcome.audit is not None:
        incoming.outcome.audit.incoming = incoming
    return incoming, resolved


def _call(tenant: Tenant, incoming: Incoming, resolved: ResolvedPath) -> Call:
    mount, route = resolved.mount, resolved.route
    assert mount is not None
    assert route is not None
    needs_token = mount.engine.needs_token(route)
    return Call(incoming, tenant, mount, resolved.relative, route, resolved.captures, needs_token, resolved.names)


async def _check_path(call: Call) -> None:
    """Raise PermissionDenied unless the token permits the request with some body."""
    req = call.request(call.tenant.store)
    req.client = req.token = call.token
    await load_policies(req)
    authorize_without_body(req, call.route)


async def _create_or_update(req: CoreRequest, call: Call) -> tuple[Params, list[str]]:
    """Find out whether a write creates or updates something. Returns the parameters and warnings about them."""
    engine, route = call.mount.engine, call.route
    try:
        params, warnings = engine.load(route, call.captures, req.data)
        req.existing = await getattr(engine, route.exists)(req, params)
    except (InvalidRequest, UnsupportedPath):  # only show the error to callers with permission
        decide = partial(req.permissions.decide, path=req.acl_path, route=route, names=call.names, data=req.data)
        permitted = map(decide, _CREATE_OR_UPDATE)
        if not any(decision.allowed for decision in permitted):
            authorize(req, route)  # which refuses
        raise
    req.op = "update" if req.existing else "create"
    return params, warnings


async def _hold(call: Call, held: NeedsApproval) -> Response:
    """Store the request until others have approved it. Raises PermissionDenied if another request has made it."""
    if call.incoming.within is not None:
        raise PermissionDenied(DENIED, "Others have to approve this: send it as a request of its own.") from None
    return await call.tenant.store.run(lambda txn: control_group.hold(call.tenant, txn, call.incoming, held))
