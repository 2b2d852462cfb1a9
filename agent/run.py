"""The agent process. Each component runs in its own thread, until one of them or a signal stops the agent."""

import contextlib
import logging
import signal
import sys
import time
from collections.abc import Callable, Sequence
from queue import Empty, SimpleQueue
from threading import Thread
from typing import TYPE_CHECKING, Protocol

from ..cli.http.client import Client
from ..cli.http.reverse_proxy import proxy_headers
from ..cli.http.settings import Settings
from ..cli.http.transport import DEFAULT_ADDRESS, TLS, TransportError, parse_address
from ..common.host import memory
from ..common.host.systemd import notify_systemd
from ..common.logs import logs
from ..framework.clients import resolver
from ..server.config import ConfigError
from ..server.process.os_integration import pid_file, set_limits, set_process_title, start_logging
from .config import AgentConfig, VaultConfig
from .login import Login, LoginFailed
from .persistence import FilePersistence, Persistence
from .rendering import FileTarget, Renderer, RenderFailed, RetryPolicy, Target, VariableTarget
from .supervisor import Supervisor, exit_code

if TYPE_CHECKING:
    from .proxy import Proxy

_log = logging.getLogger("caveau.agent")

_SHUTDOWN_TIMEOUT_SECONDS = 5.0
_SETTLE_SECONDS = 2.0, 3.0
_SIGNAL_POLL_SECONDS = 1.0
_MIN_BACKOFF, _MAX_BACKOFF = 0.25, 60.0  # for templates
_RELOAD = -1
"""A sentinel in the exit code queue that requests a configuration reload."""


class Component(Protocol):
    """A component of the agent that runs in its own thread."""

    def run(self) -> None:
        """Run until ``stop`` is called."""

    def stop(self) -> None: ...


def create_client(vault: VaultConfig, namespace: str) -> Client:
    """Create the client for the server. Raises ConfigError if the address or TLS settings are invalid."""
    tls = TLS(
        ca_cert=vault.ca_cert,
        ca_cert_pem=vault.ca_cert_pem,
        ca_path=vault.ca_path,
        client_cert=vault.client_cert,
        client_key=vault.client_key,
        server_name=vault.tls_server_name,
        skip_verify=vault.tls_skip_verify,
    )
    try:
        address = parse_address(vault.address or DEFAULT_ADDRESS)
        headers = proxy_headers(address, {})
        if address.scheme == "https":
            tls.create_context()
    except TransportError as error:
        raise ConfigError(f"vault: {error}") from None
    namespace = namespace.strip("/")
    return Client(
        Settings(address, tls, namespace=f"{namespace}/" if namespace else "", headers=headers, timeout=vault.timeout)
    )


def run(config: AgentConfig, namespace: str, name: str, reload: Callable[[], AgentConfig]) -> int:
    """Run the agent until it receives a signal or finishes, and return the exit code.

    ``name`` is the name of the command, and ``reload`` loads the configuration again.
    """
    if not config.exec:  # the child process would inherit the limits
        set_limits()
    resolver.install()
    try:
        start_logging(config.process)
        agent = Agent(config, namespace, name)
        set_process_title()
        with pid_file(config.process):
            return agent.run(reload)
    except ConfigError as error:
        print(f"Error: {error}", file=sys.stderr)
        return 1


class Agent:
    """Builds and runs the configured components."""

    def __init__(self, config: AgentConfig, namespace: str, name: str = "agent") -> None:
        self.config = config
        self.exit_codes: SimpleQueue[int] = SimpleQueue()  # a signal handler may use it
        self.components: dict[str, Component] = {}
        self.renderer: Renderer | None = None
        self.supervisor: Supervisor | None = None
        self.unfinished: set[str] = set()
        self.proxy: Proxy | None = None
        auth = config.auto_auth
        auth_namespace = auth.method.namespace if auth else ""
        auth_client = create_client(config.vault, namespace or auth_namespace or config.vault.namespace)
        client = create_client(config.vault, namespace or config.vault.namespace or auth_namespace)
        saved = Persistence()
        if config.persist:
            saved = self.components["cache"] = FilePersistence(config.persist)
        if auth:
            login = self.components["auth"] = Login(
                auth, auth_client, self.on_token, lambda: self.on_done("sinks"), saved
            )
            self.unfinished = {"sinks"}
            if config.exec:
                self.supervisor = self.components["exec"] = Supervisor(
                    config.exec, lambda status: self.exit_codes.put(exit_code(status))
                )
            if targets := self.targets():
                self.unfinished.add("templates")
                self.renderer = self.components["template"] = Renderer(
                    targets,
                    config.template_config,
                    client,
                    RetryPolicy(
                        config.vault.attempts,
                        auth.method.min_backoff or _MIN_BACKOFF,
                        auth.method.max_backoff or _MAX_BACKOFF,
                    ),
                    self.on_rendered,
                    login.request_token_check,
                    saved,
                )
        if config.listeners:
            from .proxy import Proxy  # loads most of the server's HTTP code

            check_token = login.request_token_check if auth else lambda: None
            self.proxy = self.components["proxy"] = Proxy(
                config, client, name, lambda: self.exit_codes.put(0), check_token, saved
            )
            if auth:
                self.proxy.register_counters("auth", lambda: {"success": login.successes, "failure": login.failures})

    def targets(self) -> Sequence[Target]:
        """Return the render targets: files, or environment variables of the child process."""
        if self.config.templates:
            return [FileTarget(template) for template in self.config.templates]
        return [VariableTarget(template, self.supervisor) for template in self.config.env_templates if self.supervisor]

    def run(self, reload: Callable[[], AgentConfig]) -> int:
        """Start all components, handle reloads, and stop them again. Returns the exit code."""
        for number, code in ((signal.SIGTERM, 0), (signal.SIGINT, 0), (signal.SIGHUP, _RELOAD)):
            signal.signal(number, lambda *_, code=code: self.exit_codes.put(code))
        if supervisor := self.supervisor:  # They would kill the agent, and leave its child running.
            for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGQUIT):
                signal.signal(number, lambda received, _: supervisor.signal(received))
        threads = [
            Thread(target=self.run_component, args=item, name=item[0], daemon=True) for item in self.components.items()
        ]
        for thread in threads:
            thread.start()
        _log.info("started")
        notify_systemd("READY=1")
        while (code := self.wait()) == _RELOAD:
            self.reload(reload)
        notify_systemd("STOPPING=1")
        for component in self.components.values():
            component.stop()
        deadline = time.monotonic() + _SHUTDOWN_TIMEOUT_SECONDS  # shared, because each may be blocked on the server
        for thread in threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        _log.info("stopped")
        return code

    def wait(self) -> int:
        """Wait for the next exit code or reload request. In the first seconds, release memory only needed for
        startup.
        """
        settling = iter(_SETTLE_SECONDS)
        while True:
            seconds = next(settling, None)
            # Poll, because a signal that is delivered to another thread does not wake this one.
            with contextlib.suppress(Empty):
                return self.exit_codes.get(timeout=seconds or _SIGNAL_POLL_SECONDS)
            if seconds:
                memory.tune_gc(self)

    def run_component(self, name: str, component: Component) -> None:
        """Run a component in the current thread, and make the agent exit with code 1 if it fails."""
        try:
            component.run()
        except (LoginFailed, RenderFailed) as error:
            _log.error("%s failed: %s", name, error)
            self.exit_codes.put(1)
        except Exception:
            _log.exception("%s failed", name)
            self.exit_codes.put(1)

    def on_token(self, token: str) -> None:
        """Pass a new token to the components that need one."""
        for component in (self.renderer, self.proxy):
            if component is not None:
                component.set_token(token)

    def on_rendered(self) -> None:
        """Handle the completed rendering of all templates: start the child process, or restart it if its variables
        changed, and mark the templates as done. With ``exit_after_auth``, no child is started.
        """
        if self.supervisor is not None and not self.config.exit_after_auth:  # as in Vault
            self.supervisor.update()
        self.on_done("templates")

    def on_done(self, task: str) -> None:
        """Mark a task as done. With ``exit_after_auth``, exit once the sinks and templates have all been written."""
        self.unfinished.discard(task)
        if self.config.exit_after_auth and not self.unfinished:
            self.exit_codes.put(0)

    def reload(self, reload: Callable[[], AgentConfig]) -> None:
        """Reload the log level, the template sources and the listener certificates, and reopen the log files."""
        logs.reopen()
        try:
            level = reload().process.log_level
        except ConfigError as error:
            _log.error("failed to reload the configuration: %s", error)
            return
        logs.set_level(level or "info")
        for component in (self.renderer, self.proxy):
            if component is not None:
                component.reload()
        _log.info("reloaded")
