"""A running plugin process, and the connections to and from it."""

import asyncio
import itertools
import logging
import os
import re
import shutil
import signal
import ssl
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import psutil

from ..framework.concurrency.tasks import Group, NamedLocks, cancel_and_wait
from ..framework.formats.protobuf import Empty
from . import logs, rpc
from .errors import PluginNotStarted
from .executable import VerifiedExecutable
from .handshake import REBUILD_ADVICE, TLS_SERVER_NAME, Credentials, Handshake, plugin_environment
from .http2 import Connection, Stream
from .proto import go_plugin
from .spec import PluginSpec

START_TIMEOUT_SECONDS = 60.0
_STOP_TIMEOUT_SECONDS = 2.0
_DIRECTORY_PREFIX = "caveau-plugin-"
_LAUNCHER = str(Path(__file__).with_name("launcher.py"))
_TLS_PROVIDER_FAILURE = b"plugin tls init"  # what go-plugin logs before it exits, if the plugin's own TLS setup fails


class PluginProcess:
    """``multiplexed``: whether the process can serve several instances, each with its own ID."""

    def __init__(self, spec: PluginSpec, directory: str, process: asyncio.subprocess.Process) -> None:
        self.spec = spec
        self.multiplexed = False
        self.connection = Connection()
        self._directory = directory
        self._process = process
        self._log = logging.getLogger(f"{__package__}.{spec.name}")
        self._tasks = Group()
        self._services: dict[int, tuple[rpc.Service, asyncio.Server]] = {}
        self._service_ids = itertools.count(1)
        self._tls_provider_failed = False
        self._broker: Stream
        self._server_tls: ssl.SSLContext

    @classmethod
    async def start(cls, spec: PluginSpec) -> PluginProcess:
        """Start a plugin and connect to it. Raises InvalidRequest if its binary is missing or has the wrong checksum,
        and PluginNotStarted."""
        try:
            directory = await asyncio.to_thread(_create_socket_directory)
        except OSError as error:
            reason = error.strerror or error
            raise PluginNotStarted(f"failed to create a temporary directory for plugin sockets: {reason}") from None
        credentials = Credentials.generate()
        try:
            process = cls(spec, directory, await _spawn(spec, directory, credentials))
        except BaseException:
            await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)
            raise
        try:
            async with asyncio.timeout(START_TIMEOUT_SECONDS):
                await process._connect(await process._read_handshake(), credentials)
        except TimeoutError:
            await process._kill()
            problem = f"did not respond within {START_TIMEOUT_SECONDS:g} seconds"
            raise PluginNotStarted(f"the plugin {spec.name} {problem}") from None
        except (OSError, ValueError, rpc.RpcError) as error:
            await process._kill()
            raise PluginNotStarted(f"the plugin {spec.name} failed to start: {error}") from error
        except BaseException:
            await process._kill()
            raise
        process._log.info("the plugin has started, with the process id %d", process.pid)
        return process

    @property
    def alive(self) -> bool:
        return self._process.returncode is None and self.connection.is_open

    @property
    def pid(self) -> int:
        return self._process.pid

    async def add_service(self, handlers: rpc.Handlers) -> int:
        """Serve methods to the plugin on a new socket. Return the broker ID under which the plugin finds them."""
        service_id, service = next(self._service_ids), rpc.Service(handlers)
        path = str(Path(self._directory, f"service{service_id}"))
        loop = asyncio.get_running_loop()
        server = await loop.create_unix_server(service.create_connection, path, ssl=self._server_tls)
        self._services[service_id] = service, server
        await rpc.send_message(self._broker, go_plugin.ConnInfo(service_id=service_id, network="unix", address=path))
        return service_id

    def remove_service(self, service_id: int) -> None:
        """Close a service's socket and connections, if it still exists."""
        if service_id in self._services:
            service, server = self._services.pop(service_id)
            server.close()
            service.close()

    async def stop(self) -> None:
        """Ask the plugin to shut down, and kill it if it does not exit in time."""
        if self.alive:
            with suppress(rpc.RpcError, ValueError):
                await rpc.call(self.connection, go_plugin.SHUTDOWN, Empty(), _STOP_TIMEOUT_SECONDS)
            await self._wait_for_exit()
        await self._kill()

    async def _kill(self) -> None:
        """Kill the plugin's process group, and release everything that belongs to it."""
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        self.connection.close()
        for service_id in [*self._services]:
            self.remove_service(service_id)
        await self._wait_for_exit()
        await cancel_and_wait(*self._tasks)
        await asyncio.to_thread(shutil.rmtree, self._directory, ignore_errors=True)

    async def _wait_for_exit(self) -> None:
        """Wait for the plugin process to exit, but return without an error after the stop timeout."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_STOP_TIMEOUT_SECONDS):
                await self._process.wait()

    async def _read_handshake(self) -> Handshake:
        """Read the plugin's first line, and start logging all other output. Raises PluginNotStarted."""
        stdout, stderr, name = self._process.stdout, self._process.stderr, self.spec.name
        assert stdout is not None
        assert stderr is not None
        stderr_logged = self._tasks.spawn(self._log_output(stderr))
        try:
            line = await stdout.readline()
        except ValueError:  # the line is too long to be a handshake
            line = b"?"
        if line:
            self._tasks.spawn(self._log_output(stdout))
            return Handshake.parse(line, self.spec)
        await asyncio.wait([stderr_logged], timeout=_STOP_TIMEOUT_SECONDS)
        if self._tls_provider_failed:
            # Before Vault 1.12, plugins ignored the certificate in their environment. They called the server's API to
            # unwrap one, with a token that Caveau does not issue.
            raise PluginNotStarted(
                f"the plugin {name} was built for a version of Vault that is too old: it does not support automatic "
                f"mutual TLS. {REBUILD_ADVICE}"
            )
        raise PluginNotStarted(f"the plugin {name} exited immediately; see the server log for its output")

    async def _connect(self, handshake: Handshake, credentials: Credentials) -> None:
        """Connect to the plugin, check its health, and open the broker and stdio streams."""
        name, connection = self.spec.name, self.connection
        try:
            client_tls, self._server_tls = await asyncio.to_thread(credentials.tls_contexts, handshake.certificate)
        except ssl.SSLError:
            raise PluginNotStarted(f"the plugin {name} has sent a certificate that is not valid") from None
        if handshake.network != "unix":
            raise PluginNotStarted(f"the plugin {name} does not listen on a unix socket")
        await asyncio.get_running_loop().create_unix_connection(
            lambda: connection, handshake.address, ssl=client_tls, server_hostname=TLS_SERVER_NAME
        )
        health_check = go_plugin.HealthCheckRequest(service="plugin")
        health = await rpc.call(connection, go_plugin.HEALTH_CHECK, health_check, START_TIMEOUT_SECONDS)
        if health.status != go_plugin.SERVING:
            raise PluginNotStarted(f"the plugin {name} reports that it is not ready")
        self._broker = await rpc.start_streaming_call(connection, go_plugin.START_BROKER_STREAM)
        stdio = await rpc.start_streaming_call(connection, go_plugin.STREAM_STDIO)
        await rpc.send_message(stdio, Empty(), end_stream=True)
        self._tasks.spawn(self._log_stdio(stdio))
        try:
            multiplexing = await rpc.call(connection, go_plugin.MULTIPLEXING_SUPPORT, Empty(), START_TIMEOUT_SECONDS)
            self.multiplexed = multiplexing.supported
        except rpc.RpcError as error:
            if error.code != rpc.Status.UNIMPLEMENTED:
                raise

    async def _log_output(self, pipe: asyncio.StreamReader) -> None:
        """Log each line of the plugin's output until the pipe closes, and note whether one reports a TLS provider
        failure.
        """
        async for line in logs.read_lines(pipe):
            self._tls_provider_failed |= _TLS_PROVIDER_FAILURE in line
            logs.log_line(line, self._log)

    async def _log_stdio(self, stdio: Stream) -> None:
        """Log what the plugin prints after the handshake, which go-plugin redirects into a gRPC stream."""
        with suppress(ConnectionError, ValueError, rpc.RpcError):
            async for message in rpc.receive_messages(stdio):
                for line in go_plugin.StdioData.decode(message).data.split(b"\n"):
                    logs.log_line(line, self._log)
        stdio.close()


class ProcessPool:
    """The running plugin processes. A multiplexed plugin has one process for all of its instances."""

    def __init__(self) -> None:
        self._reference_counts: dict[PluginProcess, int] = {}
        self._shared: dict[PluginSpec, PluginProcess] = {}
        self._start_locks = NamedLocks()
        self._registered: dict[tuple[str, str, str], PluginSpec] = {}

    def __len__(self) -> int:
        return len(self._reference_counts)

    def register(self, spec: PluginSpec) -> None:
        """Note what the catalog now says about a version of a plugin. Running processes are not affected."""
        self._registered[spec.kind, spec.name, spec.version] = spec

    def latest(self, spec: PluginSpec) -> PluginSpec:
        """Return the latest registration of the same version of a plugin."""
        return self._registered.get((spec.kind, spec.name, spec.version), spec)

    async def acquire(self, spec: PluginSpec) -> PluginProcess:
        """Return a process for a new instance, starting one if needed. Raises InvalidRequest and PluginNotStarted."""
        async with self._start_locks(repr(spec)):
            process = self._shared.get(spec)
            if process is None or not process.alive:
                process = await PluginProcess.start(spec)
                if process.multiplexed:
                    self._shared[spec] = process
            self._reference_counts[process] = self._reference_counts.get(process, 0) + 1
            return process

    def stop_sharing(self, process: PluginProcess) -> None:
        """Give future instances a new process. Existing instances keep this one."""
        if self._shared.get(process.spec) is process:
            del self._shared[process.spec]

    async def release(self, process: PluginProcess) -> None:
        """Undo one ``acquire``. The process is stopped when its last instance releases it."""
        if process not in self._reference_counts:  # the pool was closed
            return
        self._reference_counts[process] -= 1
        if not self._reference_counts[process]:
            self.stop_sharing(process)
            await process.stop()
            self._reference_counts.pop(process, None)  # only now, so that ``close`` finishes an interrupted stop

    async def close(self) -> None:
        """Stop the remaining processes, such as that of a mount that was being disabled when the server was sealed."""
        while self._reference_counts:
            process, _ = self._reference_counts.popitem()
            self.stop_sharing(process)
            await process.stop()


def _create_socket_directory() -> str:
    """Create a private directory for a plugin's sockets, and remove those that killed servers have left behind."""
    for directory in Path(tempfile.gettempdir()).glob(f"{_DIRECTORY_PREFIX}*-*"):
        match = re.fullmatch(_DIRECTORY_PREFIX + r"([0-9]{1,9})-[a-z0-9_]{8}", directory.name)  # as from mkdtemp
        if match and not psutil.pid_exists(int(match[1])):
            shutil.rmtree(directory, ignore_errors=True)
    return tempfile.mkdtemp(prefix=f"{_DIRECTORY_PREFIX}{os.getpid()}-")


async def _spawn(spec: PluginSpec, directory: str, credentials: Credentials) -> asyncio.subprocess.Process:
    """Verify a plugin's binary, and run it in a new process group. Raises InvalidRequest."""
    executable = await asyncio.to_thread(VerifiedExecutable, spec, directory)
    pipe = asyncio.subprocess.PIPE
    try:
        return await asyncio.create_subprocess_exec(
            sys.executable, "-I", "-S", _LAUNCHER, executable.reference, str(os.getpid()), spec.path, *spec.args,
            stdin=asyncio.subprocess.DEVNULL, stdout=pipe, stderr=pipe, cwd="/", start_new_session=True,
            env=plugin_environment(spec, credentials, directory), pass_fds=(executable.descriptor,),
        )  # fmt: skip
    finally:
        executable.close()
