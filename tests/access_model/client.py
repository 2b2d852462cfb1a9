"""A synchronous API client for an in-process server. This is the model's only contact with the server's code."""

import asyncio
import tempfile
import time
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import caveau.tests.support.quick_passwords  # noqa: F401 - importing it is enough
import orjson
from aiohttp import web
from caveau.common.errors import CaveauError
from caveau.server.apply import applier, exporter
from caveau.server.apply.internal_api import InternalApi
from caveau.tests.server.harness import Server, SlowStore
from caveau.tests.server.overhttp import serving

DAY = 86400
ADDRESS = "127.0.0.1"
_THREAD_ITERATIONS = 8
_DELIVERY_TIMEOUT_SECONDS = 60


class Reply(NamedTuple):
    """A response, which is true if the request succeeded."""

    status: int
    data: dict
    auth: dict
    messages: tuple[str, ...]  # warnings, or the error
    lease_id: str = ""
    lease_duration: int = 0
    wrap_info: object = None

    def __bool__(self):
        return self.status < 400


class _Loop(asyncio.SelectorEventLoop):
    """Gives the hashing of a password a fixed duration, so that a race can be replayed."""

    def run_in_executor(self, executor, func, *args):
        async def work():
            for _ in range(_THREAD_ITERATIONS):
                await asyncio.sleep(0)
            return func(*args)

        # Only computations have pools of their own. The default pool is for work that blocks.
        return self.create_task(work()) if executor else super().run_in_executor(None, func, *args)


class Client:
    """Sends requests to ``namespace``. If ``log`` is a list, it receives the method, path and reply of each request.

    ``address`` is only the client address that the server sees: only ``browse`` uses a socket.
    """

    def __init__(self):
        self.namespace, self.address, self.log = "", ADDRESS, None
        self._temporary = tempfile.TemporaryDirectory()
        self.folder = Path(self._temporary.name)
        self._runner = asyncio.Runner(loop_factory=_Loop)
        self.run = self._runner.get_loop().run_until_complete
        self._server = self.run(Server(SlowStore(), keep_deleted_for=1000 * DAY).start())
        self.root_token = self._server.root
        self._posted, self._receiver = [], None
        self._http, self._exit_stack, self._peak_time = None, AsyncExitStack(), 0.0

    def close(self):
        self.run(self._exit_stack.aclose())
        self.run(self._server.seal())
        if self._receiver:
            self.run(self._receiver.cleanup())
        self._runner.close()
        self._temporary.cleanup()

    @property
    def now(self):
        return self._server.clock.time()

    @property
    def latest_time(self):
        """The latest time that the clock has shown."""
        return max(self._peak_time, self.now)

    def set_back(self, seconds):
        self._peak_time = self.latest_time
        self._server.clock.step(-seconds)

    @contextmanager
    def inside(self, namespace):
        usual, self.namespace = self.namespace, namespace
        yield
        self.namespace = usual

    def wait(self, seconds):
        """Advance the clock, and expire what is due, as the server's background task would."""
        self._server.clock.advance(seconds)
        while self.run(self._server.core.namespaces.reaper.reap()):
            pass

    def tick(self):
        """Advance the clock by so little that nothing expires, but a renewal has something to write."""
        self._server.clock.advance(0.0001)

    def stored(self):
        """Return the contents of the store, after background work has finished."""
        self.wait(0)
        # A timer saves the number of encryptions in the keyring, at a moment that depends on the machine's speed.
        # The first request that reads the index of tokens, even in a dry run, starts its migration.
        ignored = "core/keyring", "core/entity-index"
        return {key: value for key, value in self._server.store.copy().items() if key not in ignored}

    async def request(self, token, method, path, headers=None, certificates=(), /, **data):
        """Send a request without logging it. ``token`` is empty for an unauthenticated one."""
        fields = {"namespace": self.namespace, "headers": headers or {}, "remote_address": self.address}
        try:
            response = await self._server.call(method, path, data, token, peer_certificates=certificates, **fields)
        except CaveauError as error:
            return Reply(error.status, {}, {}, (str(error),))
        body = orjson.loads(orjson.dumps(response.data)) or {}
        lease = response.lease_id, response.lease_duration
        return Reply(
            response.status or 200, body, response.auth or {}, tuple(response.warnings), *lease, response.wrap_info
        )

    def present(self, certificate, path, /, **data):
        """Send a request with a client certificate."""
        return self.run(self.request("", "update", path, None, (certificate,), **data))

    def browse(self, cookies, method, path, body=None, token="", **headers):
        """Send a request over HTTP, and update ``cookies`` from the response."""
        self._http = self._http or self.run(self._exit_stack.enter_async_context(serving(self._server)))
        cookie = "; ".join(f"{name}={value}" for name, value in cookies.items())
        response = self.run(self._http.request(method, path, body, token, cookie=cookie, **headers))
        if path.startswith("/v1/"):
            self.record("update", path.removeprefix(f"/v1/{self.namespace}"), Reply(response.status, {}, {}, ()))
        if "set-cookie" in response.headers:
            name, _, value = response.headers["set-cookie"].partition(";")[0].partition("=")
            cookies[name] = value
        return response

    def record(self, method, path, reply):
        if self.log is not None:
            self.log.append((method, path, reply))
        return reply

    def send(self, token, method, path, headers=None, /, **data):
        return self.record(method, path, self.run(self.request(token, method, path, headers, **data)))

    def post(self, token, path, /, **data):
        return self.send(token, "update", path, **data)

    def root(self, method, path, /, **data):
        """Send a request that must succeed, with the root token."""
        reply = self.send(self.root_token, method, path, **data)
        assert reply, f"{method} {path}: {reply}"
        return reply

    def hold(self, token, path):
        """Read a path that needs an approval, and return the wrapping token and its accessor."""
        info = self.run(self._server.call("read", path, {}, token, namespace=self.namespace)).wrap_info
        return info.token, info.accessor

    def lock_down(self):
        """Run a lockdown, continue with its root token, and return its tasks."""
        server = self._server
        body = {"keys": server.keys, "secret_shares": 1, "secret_threshold": 1}
        started = self.run(server.call("update", "sys/lockdown", body)).data
        proof = {"key": started["keys_base64"][0], "nonce": started["verification_nonce"]}
        self.run(server.call("update", started["verification_path"], proof))
        server.keys = started["keys_base64"]
        server.root = self.root_token = started["root_token"]
        return self.run(server.call("read", "sys/lockdown")).data["tasks"]

    def listing(self, path, method="list"):
        """Return the ``key_info`` of a listing, which the root token requests. Keys without information map to None."""
        data = self.send(self.root_token, method, path).data
        return data.get("key_info") or dict.fromkeys(data.get("keys", ()))

    def export(self, token):
        """Return what ``caveau export`` would write, by file name."""
        return self.run(exporter.Exporter(self._api(token), in_namespace=bool(self.namespace)).files())

    def apply(self, token, files):
        """Do what ``caveau apply`` does, and return the problems that it reports."""
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        exporter.write_files(folder, files.items(), 0o600)
        try:
            self.run(applier.apply(self._api(token), folder))
        except CaveauError as error:
            return str(error)
        return ""

    def _api(self, token):
        return InternalApi(self._server.core.handle, token, self.namespace)

    def receiver_url(self, name):
        """Return the URL for the webhook ``name``, on an HTTP server that this client runs."""

        async def receive(request):
            event = orjson.loads(await request.read())["data"]["event"]
            self._posted.append((request.path[1:], event["metadata"]["data_path"]))
            return web.Response(status=204)

        if self._receiver is None:
            self._receiver = web.ServerRunner(web.Server(receive, loop=self._runner.get_loop(), access_log=None))
            self.run(self._receiver.setup())
            self.run(web.TCPSite(self._receiver, "127.0.0.1", 0).start())
        return f"http://127.0.0.1:{self._receiver.addresses[0][1]}/{name}"

    def deliveries(self):
        """Wait for the pending events, and return the name of the webhook and the path of each new one."""

        self.run(self._server.core.namespaces.events.wait_until_distributed())
        deliveries, deadline = self._server.core.webhooks._deliveries, time.monotonic() + _DELIVERY_TIMEOUT_SECONDS
        while any(each.unstored or (each.pending and each.webhook.enabled) for each in deliveries.values()):
            assert time.monotonic() < deadline, "a webhook does not deliver its events"
            self.run(asyncio.sleep(0))
        posted, self._posted = set(self._posted), []
        return posted
