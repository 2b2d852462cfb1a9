"""The engine of a mount whose requests a plugin answers."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Annotated, Any, cast

from ..framework.engine import Context, Engine
from ..framework.errors import CaveauError, InvalidRequest, NeedsLeader, Unavailable, UnsupportedOperation
from ..framework.hosted import HostedEngine
from ..framework.leases import renew, revoke
from ..framework.messages import Auth, Lease, Request, Response
from ..framework.params import Field, Params
from ..framework.protobuf import Message, Value, written
from ..framework.routes import Route, delete, head, list_, patch, read, update
from ..framework.storage import View
from ..framework.tasks import Group, end, wait_at_most
from . import messages
from .guest import Guest, Programs, Unimplemented
from .handshake import NotStarted
from .messages import SECRET
from .program import Program
from .reported import kind_of
from .services import services
from .special_paths import SpecialPaths
from .storage import PluginStorage

TIDY_SECONDS = 60.0
_PATIENCE = 2.0  # seconds that an unseal waits for a program
_PAUSE = 1.0  # seconds between two attempts to start it
_CLEANUP_SECONDS = 5.0
_ANYTHING = "{path:path}"
_HANDLE = "/pb.Backend/HandleRequest"
_START = "start a plugin after the unseal"
_NO_STORAGE = cast(View, None)  # the plugin has its own connection for it
_CSP = "Content-Security-Policy"
_SANDBOX = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts"
"""Gives a plugin's HTML pages an origin of their own, so that their scripts cannot read the token of the web UI."""
_log = logging.getLogger(__name__)
Ask = Callable[[str, bytes], Awaitable[Message]]


def engine(program: Program, programs: Programs) -> Callable[[Context], Engine]:
    """The factory for mounts of a plugin."""
    return lambda context: PluginEngine(context, program, programs)


def _plugin_path(op: str, path: str) -> str:
    """Return the path that the plugin receives. It also decides whether the request needs a token or ``sudo``."""
    return f"{path.rstrip('/')}/".lstrip("/") if op == "list" else path


class AnyPath(Params):
    """The plugin reads its parameters itself."""

    path: Annotated[str, Field("The path below the mount.")] = ""


_NO_PARAMETERS = AnyPath.load({}, {})[0]


class PluginEngine(HostedEngine):
    """A plugin answers all requests."""

    def __init__(self, context: Context, program: Program, programs: Programs) -> None:
        super().__init__(context)
        self._guest = Guest(program, programs, self._prepare)
        self._paths: SpecialPaths | None = None  # not known before the program has started
        self._problem = ""  # why it has not
        self._tried = asyncio.Event()  # whether a start after the unseal has ended
        self._storage = PluginStorage(self.system)
        self._started = False  # whether it has ever run here
        self._service = 0  # the number of what the plugin may ask of the server
        self._tasks = Group()
        self._mount = messages.encoded_mount(context.mount_point, program.name, context.accessor)

    async def setup(self, storage: View) -> None:
        if self.context.active:
            try:
                await self._guest.start()
            except NotStarted as error:
                raise InvalidRequest(str(error)) from None  # clients would repeat the request
            self._tasks.begin(self._tidy())

    async def resume(self, storage: View) -> None:
        if self.context.active:  # the other mounts do not wait long for a program that does not start
            self._start_soon()
            await wait_at_most(_PATIENCE, self._tried)
            self._tasks.begin(self._tidy())

    def reload(self) -> None:
        self._guest.renew()

    async def retire(self) -> None:
        await self._roll_back(self._guest.call, immediate=True)

    async def cleanup(self) -> None:
        await end(*self._tasks)
        await self._leave()

    async def _leave(self) -> None:
        await self._guest.finish(_CLEANUP_SECONDS)  # another engine may already have taken its place
        process = self._guest.process
        if process is not None and process.alive:
            with suppress(CaveauError):
                await self._guest.ask("/pb.Backend/Cleanup", b"", _CLEANUP_SECONDS)
            process.withdraw(self._service)
        await self._guest.stop()

    async def describe(self, path: str) -> Mapping[str, Any]:
        if not self.context.active:
            raise NeedsLeader
        response = await self._handle(Request("help", path, _NO_STORAGE), "help", {})
        return (response and response.data) or {}

    def match(self, op: str, path: str) -> tuple[Route, dict[str, str]]:  # type: ignore[override]
        route, captures = super().match(op, path)
        if self._paths is not None:
            return self._paths.apply(route, _plugin_path(op, path)), captures
        if self.context.active:  # which paths need a token is not known yet
            self._start_soon()
            raise Unavailable(self._problem or f"the plugin {self._guest.program.name} is starting; try again")
        return route, captures

    def load(self, route: Route, captures: Mapping[str, str], data: Mapping[str, Any]) -> tuple[Params, list[str]]:
        return _NO_PARAMETERS, []

    @read(_ANYTHING, writes=True, external=True)
    async def read(self, req: Request, p: AnyPath) -> Response | None:
        """Read a path."""
        return await self._forward(req)

    @head(_ANYTHING, writes=True, external=True)
    async def head(self, req: Request, p: AnyPath) -> Response | None:
        """Read the headers of a path."""
        return await self._forward(req)

    @list_(_ANYTHING, writes=True, external=True)
    async def list(self, req: Request, p: AnyPath) -> Response | None:
        """List a folder."""
        return await self._forward(req)

    @update(_ANYTHING, external=True, exists="exists")
    async def write(self, req: Request, p: AnyPath) -> Response | None:
        """Write to a path."""
        return await self._forward(req)

    @patch(_ANYTHING, external=True)
    async def patch(self, req: Request, p: AnyPath) -> Response | None:
        """Change parts of what is at a path."""
        return await self._forward(req)

    @delete(_ANYTHING, external=True)
    async def delete(self, req: Request, p: AnyPath) -> Response | None:
        """Delete a path."""
        return await self._forward(req)

    async def exists(self, req: Request, p: AnyPath) -> bool:
        request = await messages.encoded_request(req, "create", req.path, self._mount, {})
        reply = await self._guest.call("/pb.Backend/HandleExistenceCheck", written({2: request}))
        if reply.has(3):
            raise messages.decoded_error(reply.message(3))
        return reply.flag(2) or not reply.flag(1)

    @renew(SECRET, external=True)
    async def renew_secret(self, req: Request, lease: Lease, increment: int) -> Lease:
        response = await self._handle(req, "renew", {6: messages.encoded_lease(lease, increment)}, lease)
        renewed = response.lease if response else None
        if renewed is None:
            return lease
        return replace(renewed, id=lease.id, issue_time=lease.issue_time)

    @revoke(SECRET, external=True)
    async def revoke_secret(self, req: Request, lease: Lease) -> None:
        await self._handle(req, "revoke", {6: messages.encoded_lease(lease)}, lease)

    async def login_role(self, req: Request, p: Any) -> str:
        try:
            response = await self._handle(req, "resolve-role", {})
        except CaveauError:  # most have no roles; the login itself says what is wrong
            return ""
        return str(((response and response.data) or {}).get("role", ""))

    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        response = await self._handle(req, "renew", {7: messages.encoded_auth(auth)})
        return response.auth if response and response.auth else auth

    async def _forward(self, req: Request) -> Response | None:
        try:
            async with self._storage.request(req.storage) as number:
                response = await self._handle(req, req.op, {}, number=number)
        except CaveauError as error:
            self._restrict_headers(req, error.response)
            raise
        self._restrict_headers(req, response)
        if response is not None and response.auth is not None:
            response.auth.internal = {**response.auth.internal, "issue_time": self.clock.time()}
        return response

    def _restrict_headers(self, req: Request, response: Response | None) -> None:
        """Keep only the headers that the mount allows, and none with which the plugin could obtain a token."""
        if response is None or (not response.headers and response.body is None):
            return
        allowed = {name.lower() for name in self.system.allowed_headers()}
        if 300 <= response.status < 400 and (response.wrap_ttl or not req.may_redirect):
            allowed.discard("location")
        headers = {name: text for name, text in response.headers.items() if name.lower() in allowed}
        if response.body is not None or "content-type" in map(str.lower, headers):
            own = [headers.pop(name) for name in [*headers] if name.lower() == _CSP.lower()]
            headers[_CSP] = ", ".join([*own, _SANDBOX])  # browsers enforce every policy in the list
        response.headers = headers

    async def _handle(
        self, req: Request, op: str, more: Mapping[int, Value], lease: Lease | None = None, number: str = ""
    ) -> Response | None:
        path = _plugin_path(op, req.path)
        if lease is not None:
            req = replace(req, data=lease.internal.get("data") or {})
        request = await messages.encoded_request(req, op, path, self._mount, more)
        reply = await self._guest.call(_HANDLE, written({2: request}), number=number)
        public = self._paths is not None and self._paths.opens(path)
        return await messages.decoded_reply(reply, op, public=public)

    def _start_soon(self) -> None:
        """Start the program in the background, for the first time since the unseal."""
        if not any(task.get_name() == _START for task in self._tasks):
            self._tasks.begin(self._try_to_start(), _START)

    async def _try_to_start(self) -> None:
        try:
            await self._guest.start()
        except CaveauError as error:
            if str(error) != self._problem:
                _log.error("the mount %s does not work: %s", self.context.mount_point, error)
            self._problem = str(error)
            self._tried.set()
            await asyncio.sleep(_PAUSE)
        self._tried.set()

    async def _tidy(self) -> None:
        """Let the plugin undo what it has not finished, and do its own regular work, as Vault does every minute."""
        while True:
            await asyncio.sleep(TIDY_SECONDS)
            if not self.system.uses(self):  # the request that was to create the mount was not stored
                return await self._leave()
            await self._roll_back(self._guest.call)

    async def _roll_back(self, ask: Ask, **data: Any) -> None:
        """Let the plugin undo what it has noted and not finished. It waits until its notes are old, unless they are
        certainly those of requests that have ended: with ``immediate``."""
        request = Request("rollback", "", _NO_STORAGE, data)
        try:
            encoded = await messages.encoded_request(request, "rollback", "", self._mount, {})
            reply = await ask(_HANDLE, written({2: encoded}))
            await messages.decoded_reply(reply, "rollback")
        except UnsupportedOperation:  # it has nothing to do
            pass
        except CaveauError as error:
            _log.warning("the plugin at %s could not tidy: %s", self.context.mount_point, error)

    async def _prepare(self, guest: Guest) -> None:
        """Set up the plugin's part for this mount, after its program has started."""
        assert guest.process is not None
        self._service = await guest.process.serve({**self._storage.methods, **services(self.system)})
        setup = written({1: self._service, 2: self.context.options, 3: self.context.uuid})
        if problem := (await guest.ask("/pb.Backend/Setup", setup)).text(1):
            raise Unavailable(f"the plugin {guest.program.name} cannot be set up: {problem}")
        if (kind := await kind_of(guest)) not in (guest.program.kind, None):
            raise InvalidRequest(f"the plugin {guest.program.name} is of the type {kind}, not {guest.program.kind}")
        self._paths = SpecialPaths((await guest.ask("/pb.Backend/SpecialPaths", b"")).message(1))
        with suppress(Unimplemented):
            reply = await guest.ask("/pb.Backend/Initialize", b"")
            if reply.has(1):
                raise Unavailable(f"the plugin {guest.program.name} cannot be initialized: {reply.message(1).text(2)}")
        if self._started:  # the program has ended, and with it all that it was doing
            await self._roll_back(guest.ask, immediate=True)
        self._started = True


class RevokeOnlyEngine(PluginEngine):
    """A stored mount of a plugin that its namespace may not use. It rejects all requests and renewals with ``denial``.
    The plugin is started only to revoke leases, so that the credentials it has issued do not stay valid."""

    def __init__(self, context: Context, program: Program, programs: Programs, denial: str) -> None:
        super().__init__(context, program, programs)
        self._denial = denial

    async def setup(self, storage: View) -> None:
        raise InvalidRequest(self._denial)

    async def resume(self, storage: View) -> None:
        if self.context.active:
            _log.error("the mount %s is out of service: %s", self.context.mount_point, self._denial)

    def match(self, op: str, path: str) -> tuple[Route, dict[str, str]]:  # type: ignore[override]
        raise Unavailable(self._denial)

    async def _handle(
        self, req: Request, op: str, more: Mapping[int, Value], lease: Lease | None = None, number: str = ""
    ) -> Response | None:
        if op != "revoke":
            raise Unavailable(self._denial)
        return await super()._handle(req, op, more, lease, number)
