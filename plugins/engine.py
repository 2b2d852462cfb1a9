"""The engine of a mount that an external plugin serves."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import nullcontext, suppress
from dataclasses import replace
from typing import Annotated, Any, cast, override

from ..common.errors import CaveauError, InvalidRequest, NeedsLeader, Unavailable, UnsupportedOperation
from ..framework.concurrency.tasks import Group, cancel_and_wait, wait_at_most
from ..framework.engine import Context, Engine
from ..framework.formats.protobuf import Empty
from ..framework.leases import renew, revoke
from ..framework.messages import Auth, Lease, Request, Response
from ..framework.params import Field, Params
from ..framework.routes import Route, delete, head, list_, patch, read, update
from ..framework.storage import View
from ..framework.toolkit.hosted import HostedEngine
from .cancellation import cancel_on_disconnect
from .errors import MethodNotImplemented, PluginNotStarted
from .instance import PluginInstance
from .probe import backend_kind
from .process import ProcessPool
from .proto import backend
from .response_headers import HeaderPolicy
from .spec import PluginSpec
from .special_paths import SpecialPaths
from .storage import PluginStorage
from .system_view import SystemView
from .translation import (
    LEASE_KIND,
    RequestEncoder,
    decode_error,
    decode_reply,
    encode_auth,
    encode_lease,
    remember_login,
    renewed_groups,
)

ROLLBACK_INTERVAL_SECONDS = 60.0
_UNSEAL_WAIT_SECONDS = 2.0
_RESTART_DELAY_SECONDS = 1.0
_CLEANUP_TIMEOUT_SECONDS = 5.0
_ANY_PATH = "{path:path}"
_NO_STORAGE = cast(View, None)  # for requests of the server itself; the plugin reaches storage through PluginStorage


def engine_factory(spec: PluginSpec, pool: ProcessPool) -> Callable[[Context], Engine]:
    """Return the factory for mounts of a plugin."""
    return lambda context: PluginEngine(context, spec, pool)


def _plugin_path(op: str, path: str) -> str:
    """Return the path that the plugin receives. It also decides whether the request needs a token or ``sudo``."""
    return f"{path.rstrip('/')}/".lstrip("/") if op == "list" else path


class AnyPath(Params):
    """The plugin reads its parameters itself."""

    path: Annotated[str, Field("The path below the mount.")] = ""


_NO_PARAMETERS = AnyPath.load({}, {})[0]


class PluginEngine(HostedEngine):
    """Forwards all requests to a plugin."""

    def __init__(self, context: Context, spec: PluginSpec, pool: ProcessPool) -> None:
        super().__init__(context)
        self._instance = PluginInstance(spec, pool, self._set_up_backend)
        self._storage = PluginStorage(self.system)
        self._encoder = RequestEncoder(context.mount_point, spec.name, context.accessor)
        self._special_paths: SpecialPaths | None = None  # unknown until the plugin has started
        self._tasks = Group()
        self._background_start: asyncio.Task[None] | None = None
        self._start_attempted = asyncio.Event()
        self._start_error = ""
        self._has_run = False
        self._initialized = False

    @override
    async def setup(self, storage: View) -> None:
        """Start the plugin and its periodic tasks for a new mount, on the active node only. Raises InvalidRequest if
        the plugin does not start.
        """
        if self.context.active:
            try:
                await self._instance.start()
            except PluginNotStarted as error:
                raise InvalidRequest(str(error)) from None  # clients would retry a 503
            self._tasks.spawn(self._run_periodic_tasks())

    @override
    async def resume(self, storage: View) -> None:
        """Start the plugin of an existing mount in the background, with its periodic tasks, on the active node only.
        This waits only briefly, and does not fail if the plugin does not start.
        """
        if self.context.active:  # a plugin that does not start must not hold up the other mounts for long
            self._start_in_background()
            await wait_at_most(_UNSEAL_WAIT_SECONDS, self._start_attempted)
            self._tasks.spawn(self._run_periodic_tasks())

    @property
    @override
    def running_sha256(self) -> str:
        return self._instance.spec.sha256

    @override
    def reload(self) -> None:
        self._instance.stop_sharing_process()

    @override
    async def retire(self) -> None:
        await self._roll_back(immediate=True)

    @override
    async def cleanup(self) -> None:
        """Cancel the background tasks, and shut down the plugin instance."""
        await cancel_and_wait(*self._tasks)
        await self._stop_instance()

    @override
    async def describe(self, path: str) -> Mapping[str, Any]:
        """Return the plugin's help for ``path``. Raises NeedsLeader on a standby node, where the plugin does not
        run.
        """
        if not self.context.active:
            raise NeedsLeader
        response = await self._handle(Request("help", path, _NO_STORAGE), "help")
        return (response and response.data) or {}

    @override
    def match(self, op: str, path: str) -> tuple[Route, dict[str, str]]:  # type: ignore[override]
        """Return the route and path parameters for a request, adjusted for the plugin's special paths, such as
        unauthenticated ones. If the active node does not know those yet, start the plugin and raise Unavailable.
        """
        route, captures = super().match(op, path)
        if self._special_paths is not None:
            return self._special_paths.apply(route, _plugin_path(op, path)), captures
        if self.context.active:  # it is not known yet which paths need a token
            self._start_in_background()
            raise Unavailable(self._start_error or f"the plugin {self._instance.spec.name} is starting; try again")
        return route, captures

    @override
    def load(self, route: Route, captures: Mapping[str, str], data: Mapping[str, Any]) -> tuple[Params, list[str]]:
        return _NO_PARAMETERS, []

    @read(_ANY_PATH, writes=True, external=True)
    async def read(self, req: Request, p: AnyPath) -> Response | None:
        """Read a path."""
        return await self._forward(req)

    @head(_ANY_PATH, writes=True, external=True)
    async def head(self, req: Request, p: AnyPath) -> Response | None:
        """Read the headers of a path."""
        return await self._forward(req)

    @list_(_ANY_PATH, writes=True, external=True)
    async def list(self, req: Request, p: AnyPath) -> Response | None:
        """List a folder."""
        return await self._forward(req)

    @update(_ANY_PATH, external=True, exists="exists")
    async def write(self, req: Request, p: AnyPath) -> Response | None:
        """Write to a path."""
        return await self._forward(req)

    @patch(_ANY_PATH, external=True)
    async def patch(self, req: Request, p: AnyPath) -> Response | None:
        """Change parts of what is at a path."""
        return await self._forward(req)

    @delete(_ANY_PATH, external=True)
    async def delete(self, req: Request, p: AnyPath) -> Response | None:
        """Delete a path."""
        return await self._forward(req)

    async def exists(self, req: Request, p: AnyPath) -> bool:
        """Run the plugin's existence check. On a path without one, every write is an update."""
        request = await self._encoder.encode(req, "create", req.path)
        reply = await self._instance.call(backend.HANDLE_EXISTENCE_CHECK, request)
        if reply.err is not None:
            raise decode_error(reply.err)
        return reply.exists or not reply.check_found

    @renew(LEASE_KIND, external=True)
    async def renew_secret(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Request a lease extension of ``increment`` seconds from the plugin. Return the renewed lease with its
        original ID and issue time. Raises InvalidRequest if the plugin returns none.
        """
        response = await self._handle(_with_lease_data(req, lease), "renew", lease=encode_lease(lease, increment))
        if response is None or response.lease is None:
            raise InvalidRequest(f"the plugin {self._instance.spec.name} did not renew the lease")
        return replace(response.lease, id=lease.id, issue_time=lease.issue_time, renewal_response=response)

    @revoke(LEASE_KIND, external=True)
    async def revoke_secret(self, req: Request, lease: Lease) -> None:
        await self._handle(_with_lease_data(req, lease), "revoke", lease=encode_lease(lease))

    @override
    async def login_role(self, req: Request, p: Any) -> str:
        """Return the role that the plugin resolves for a login request, or an empty string if it has none or fails."""
        try:
            response = await self._handle(req, "resolve-role")
        except CaveauError:  # most plugins have no roles, and the login itself reports any real problem
            return ""
        return str(((response and response.data) or {}).get("role", ""))

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Have the plugin renew a token that it issued. Raises InvalidRequest if it returns no auth data, which is how
        many plugins say that the user or role no longer exists.
        """
        sent = encode_auth(auth)
        reply = await self._send(req, "renew", auth=sent)
        response = await decode_reply(
            reply, "renew", HeaderPolicy(), unauthenticated=self._is_unauthenticated(req.path)
        )
        returned = None if reply.response is None else reply.response.auth
        if response is None or returned is None:
            raise InvalidRequest(f"the plugin {self._instance.spec.name} did not renew the token")
        renewed: Auth = response.auth
        internal = auth.internal if renewed.internal["internal"] is None else {**auth.internal, **renewed.internal}
        return replace(renewed, group_aliases=renewed_groups(sent, returned), internal=internal)

    async def _forward(self, req: Request) -> Response | None:
        """Let the plugin handle a client's request."""
        is_login = self._instance.spec.kind == "auth" and self._is_unauthenticated(req.path)
        async with (
            self._storage.track_call(req.storage) as call_id,
            cancel_on_disconnect(req) if is_login else nullcontext(),
        ):
            response = await self._handle(req, req.op, call_id=call_id)
        if response is not None and response.auth is not None:
            remember_login(response.auth, self.clock.time())
        return response

    async def _handle(
        self, req: Request, op: str, *, lease: backend.Secret | None = None, call_id: str = ""
    ) -> Response | None:
        """Send the operation ``op`` to the plugin, and return its response or raise its error."""
        reply = await self._send(req, op, lease=lease, call_id=call_id)
        allowed_headers = self.system.allowed_headers() if reply.response and reply.response.headers else ()
        header_policy = HeaderPolicy(allowed_headers, may_redirect=req.may_redirect)
        is_unauthenticated = self._is_unauthenticated(_plugin_path(op, req.path))
        return await decode_reply(reply, op, header_policy, unauthenticated=is_unauthenticated)

    async def _send(
        self,
        req: Request,
        op: str,
        *,
        lease: backend.Secret | None = None,
        auth: backend.Auth | None = None,
        call_id: str = "",
    ) -> backend.HandleRequestReply:
        request = await self._encoder.encode(req, op, _plugin_path(op, req.path), lease=lease, auth=auth)
        return await self._instance.call(backend.HANDLE_REQUEST, request, call_id=call_id)

    def _is_unauthenticated(self, path: str) -> bool:
        return self._special_paths is not None and self._special_paths.is_unauthenticated(path)

    def _start_in_background(self) -> None:
        """Try to start the plugin for the first time since the unseal, unless an attempt is in progress."""
        if self._background_start is None or self._background_start.done():
            self._background_start = self._tasks.spawn(self._try_to_start(), "start a plugin after the unseal")

    async def _try_to_start(self) -> None:
        """Try once to start the plugin. On failure, report the error, and wait before returning."""
        try:
            await self._instance.start()
        except CaveauError as error:
            self.context.job("", "mount").fail(
                f"the mount {self.context.mount_point} failed to start", error, severe=True
            )
            self._start_error = str(error)
            self._start_attempted.set()
            await asyncio.sleep(_RESTART_DELAY_SECONDS)  # no other attempt starts while this task runs
        self._start_attempted.set()

    async def _set_up_backend(self, instance: PluginInstance) -> None:
        """Create and initialize the plugin's backend for this mount, each time its process has started."""
        spec = instance.spec
        broker_id = await instance.serve({**self._storage.handlers, **SystemView(self.system).handlers})
        setup = backend.SetupArgs(broker_id=broker_id, config=self.context.options, backend_uuid=self.context.uuid)
        if error := (await instance.call_running(backend.SETUP, setup)).err:
            raise Unavailable(f"the plugin {spec.name} cannot be set up: {error}")
        if (kind := await backend_kind(instance)) not in (spec.kind, None):
            raise InvalidRequest(f"the plugin {spec.name} is of type {kind}, not {spec.kind}")
        self._special_paths = SpecialPaths((await instance.call_running(backend.SPECIAL_PATHS, Empty())).paths)
        await self._initialize()
        if self._has_run:  # the previous process has exited, so every WAL entry belongs to an interrupted request
            await self._roll_back(immediate=True, during_setup=True)
        self._has_run = True

    async def _initialize(self) -> None:
        """Call the plugin's ``Initialize``. A failure is only reported, unless the plugin has exited.

        The cause is often the mount's own configuration, such as the address of a server that no longer exists. The
        mount has to keep serving requests so that an operator can correct it. ``_run_periodic_tasks`` tries again.
        """
        if self.system.is_held():  # plugins start their rotations here
            self._initialized = False
            return
        failure = None
        try:
            reply = await self._instance.call_running(backend.INITIALIZE, Empty())
            failure = reply.err and reply.err.err_msg
        except MethodNotImplemented:
            pass
        except CaveauError as error:
            if not self._instance.running:
                raise
            failure = str(error)
        self._initialized = failure is None
        self.context.job("", "mount").clear()  # the plugin has started
        job = self.context.job("initialize", "plugin")
        if failure is None:
            job.clear()
        else:
            job.fail(
                f"the plugin at {self.context.mount_point} failed to initialize; will retry: {failure}", severe=True
            )

    async def _run_periodic_tasks(self) -> None:
        """Send a rollback request every minute, as Vault does. Plugins also do their own periodic work in it."""
        while True:
            await asyncio.sleep(ROLLBACK_INTERVAL_SECONDS)
            if not self.system.uses(self):  # the transaction that was to create the mount was not committed
                return await self._stop_instance()
            if self._instance.ready and not self._initialized:
                with suppress(CaveauError):  # the plugin has exited; the rollback restarts it
                    await self._initialize()
            await self._roll_back()

    async def _roll_back(self, *, immediate: bool = False, during_setup: bool = False) -> None:
        """Let the plugin undo the unfinished work in its write-ahead log. Failures are reported. Without ``immediate``,
        it skips recent entries, whose requests may still be running."""
        if self.system.is_held():
            return
        job = self.context.job("rollback", "plugin")
        req = Request("rollback", "", _NO_STORAGE, {"immediate": True} if immediate else {})
        call = self._instance.call_running if during_setup else self._instance.call
        try:
            reply = await call(backend.HANDLE_REQUEST, await self._encoder.encode(req, "rollback", ""))
            await decode_reply(reply, "rollback", HeaderPolicy())
        except UnsupportedOperation:  # the plugin has no write-ahead log
            pass
        except CaveauError as error:
            job.fail(f"the plugin at {self.context.mount_point} failed to roll back unfinished work", error)
            return
        job.clear()

    async def _stop_instance(self) -> None:
        """Wait a limited time for in-flight requests, call the plugin's cleanup, and stop the instance."""
        await self._instance.drain(_CLEANUP_TIMEOUT_SECONDS)  # after a reload, requests may still be using this engine
        await self._instance.clean_up(backend.CLEANUP, _CLEANUP_TIMEOUT_SECONDS)
        await self._instance.stop()


def _with_lease_data(req: Request, lease: Lease) -> Request:
    """Return a renewal or revocation request with the data that was issued under the lease, as plugins expect."""
    return replace(req, data=lease.internal.get("data") or {})


class RevokeOnlyEngine(PluginEngine):
    """A stored mount of a plugin that its namespace may not use. It rejects all requests and renewals with ``denial``.
    The plugin is started only to revoke leases, so that the credentials it has issued do not stay valid."""

    def __init__(self, context: Context, spec: PluginSpec, pool: ProcessPool, denial: str) -> None:
        super().__init__(context, spec, pool)
        self._denial = denial

    @override
    async def setup(self, storage: View) -> None:
        raise InvalidRequest(self._denial)

    @override
    async def resume(self, storage: View) -> None:
        if self.context.active:
            self.context.job("", "mount").fail(
                f"the mount {self.context.mount_point} is out of service: {self._denial}", severe=True
            )

    @override
    def match(self, op: str, path: str) -> tuple[Route, dict[str, str]]:  # type: ignore[override]
        raise Unavailable(self._denial)

    @override
    async def _send(self, req: Request, op: str, **options: Any) -> backend.HandleRequestReply:
        """Forward a revocation to the plugin. Raises Unavailable for every other operation."""
        if op != "revoke":
            raise Unavailable(self._denial)
        return await super()._send(req, op, **options)
