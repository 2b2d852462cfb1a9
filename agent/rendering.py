"""Renders templates, and renders them again whenever their secrets change."""

import logging
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from threading import Event, Thread
from typing import Any, NamedTuple, Protocol

from ..cli.http.client import APIError, Client, ClientError
from ..common.backoff import Backoff
from ..common.formats.globs import matches
from ..common.logs.logs import values
from ..common.text import NOT_TEXT_MESSAGE
from ..server.config import ConfigError
from .certificates import PemBundle
from .config import EnvTemplateConfig, FileTemplateConfig, TemplateConfig, TemplatesConfig
from .errors import format_error
from .files import Destination, check_replacement
from .held_secret import SecretNotFound
from .kv_versions import Offer
from .lifetimes import MAX_SLEEP_SECONDS, SuspendAwareClock
from .persistence import Persistence
from .pki_cert import read_rendered
from .sources import Key, Sources
from .supervisor import Supervisor
from .template import UNSUPPORTED_FUNCTIONS, Template, TemplateError
from .template.go_builtins import FUNCTIONS as GO_BUILTINS
from .template_commands import Command, run_commands

_log = logging.getLogger("caveau.agent.template")

_NEVER = float("inf")
_MIN_FILE_CHECK_SECONDS = 1.0


class RenderFailed(Exception):
    """A template could not be rendered, and ``exit_on_retry_failure`` is set."""


class Target(Protocol):
    """The destination of a rendered template."""

    destination: str
    sandbox: str
    wait: tuple[float, float]

    @property
    def config(self) -> TemplateConfig: ...

    def put(self, text: str, versions: Mapping[str, Offer]) -> Command | None:
        """Store the rendered text, and return the command to run, if any, because it changed. Raises OSError,
        ClientError or TemplateError on failure.
        """


class FileTarget:
    """A render target that writes to a file."""

    def __init__(self, config: FileTemplateConfig) -> None:
        self.wait = config.wait
        self.destination, self.sandbox = config.destination, config.sandbox_path
        self._config, self._file = config, Destination(config)

    @property
    def config(self) -> TemplateConfig:
        return self._config

    def put(self, text: str, versions: Mapping[str, Offer]) -> Command | None:
        """Write the rendered text to the destination file. Return the template's command for the caller to run if the
        file changed, and None otherwise.
        """
        if not self._file.write(text.encode(errors="surrogateescape"), versions):
            return None
        _log.info("rendered", extra=values(path=self.destination))
        return Command(self._config.command, self._config.command_timeout) if self._config.command else None


class VariableTarget:
    """The target of an ``env_template``."""

    destination = sandbox = ""
    wait = (0.0, 0.0)

    def __init__(self, config: EnvTemplateConfig, supervisor: Supervisor) -> None:
        self._config, self._supervisor = config, supervisor

    @property
    def config(self) -> EnvTemplateConfig:
        return self._config

    def put(self, text: str, versions: Mapping[str, Offer]) -> None:
        old = self._supervisor.variables.get(self._config.name, "")
        check_replacement(old.encode(errors="surrogateescape"), text.encode(errors="surrogateescape"))
        self._supervisor.variables[self._config.name] = text


class RetryPolicy(NamedTuple):
    """The retry policy for templates. With ``exit_on_retry_failure``, the agent exits after ``attempts`` failures.
    Backoff is in seconds.
    """

    attempts: int
    min_backoff: float
    max_backoff: float


class _Failures:
    """The errors since the last success."""

    def __init__(self, retry_policy: RetryPolicy) -> None:
        self.count = 0
        self.backoff = Backoff(retry_policy.min_backoff, retry_policy.max_backoff)

    def reset(self) -> None:
        """Reset the error count and the retry backoff."""
        self.count = 0


class _Rendering:
    """A template and its schedule: ``due`` is when to render it, and ``since`` when the first pending change
    occurred. ``keeps_file`` is false if there is no file to keep, or if the template's command has moved it away.
    """

    def __init__(self, target: Target, functions: Mapping[str, Callable[..., Any]], retry_policy: RetryPolicy) -> None:
        self.target, self.failures = target, _Failures(retry_policy)
        self.used: set[Key] = set()
        self.due, self.since, self.keeps_file = 0.0, 0.0, bool(target.destination)
        self._functions = functions
        self._source: bytes | None = None  # None, because an empty template is valid
        self.read()

    def read(self) -> bool:
        """Load and parse the template, and return whether it has changed. Raises ConfigError if it is unreadable or
        invalid.
        """
        config = self.target.config
        try:
            source = config.contents.encode() or Path(config.source).read_bytes()
            if source == self._source:
                return False
            self._source = source  # even if invalid, so that the error is reported only once
            text = source.decode("utf-8-sig")
            template = Template(text, config.left_delimiter, config.right_delimiter, config.error_on_missing_key)
            # As in Vault Agent, patterns do not cover Go's built-in functions, such as eq and printf.
            matched = [
                name for name in self._functions.keys() - GO_BUILTINS.keys() if matches(name, config.function_denylist)
            ]
            denied = dict.fromkeys((*config.function_denylist, *matched), "disabled by function_denylist")
            template.check(
                {name: function for name, function in self._functions.items() if name not in denied},
                UNSUPPORTED_FUNCTIONS | denied,
            )
        except UnicodeDecodeError:
            raise ConfigError(f"{config.origin}: {config.source} {NOT_TEXT_MESSAGE}") from None
        except OSError as error:
            raise ConfigError(f"{config.origin}: {config.source} cannot be read: {error}") from None
        except TemplateError as error:
            raise ConfigError(f"{config.origin}: {config.source}: {error}".replace(": : ", ": ")) from None
        self.template = template
        return True

    def has_certificate(self) -> bool:
        """Return whether the rendered file has a certificate or key that ``pkiCert`` could take back."""
        if b"pkiCert" not in (self._source or b""):  # Other templates need not load the X.509 library.
            return False
        bundle = PemBundle(read_rendered(self.target.destination))
        return bool(bundle.leaves or bundle.keys)

    def schedule(self, now: float) -> None:
        """Schedule rendering after a change. Changes in quick succession are rendered once."""
        min_wait, max_wait = self.target.wait
        if self.due == _NEVER:
            self.since = now
        self.due = min(now + min_wait, self.since + max_wait)


class Renderer:
    """Keeps templates rendered.

    ``on_settled`` is called when all templates are rendered, and ``on_denied`` when the server denies a request.
    """

    def __init__(
        self,
        targets: Sequence[Target],
        config: TemplatesConfig,
        client: Client,
        retry_policy: RetryPolicy,
        on_settled: Callable[[], None],
        on_denied: Callable[[], None],
        saved: Persistence,
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._config, self._clock = config, clock or SuspendAwareClock()
        files = [target.destination for target in targets if isinstance(target, FileTarget)]
        self._sources = Sources(client, config, saved, self._clock, files)
        functions = self._sources.functions(set())
        self._renderings = [_Rendering(target, functions, retry_policy) for target in targets]
        # A call of pkiCert finds its certificate through the file of the first template that makes it. A template
        # with only the CA must therefore come later, or it would request a new certificate at every start.
        self._render_order = sorted(self._renderings, key=lambda rendering: not rendering.has_certificate())
        self._retry_policy = retry_policy
        self._files_due = 0.0
        self._failures: dict[Key, _Failures] = {}  # for secrets that have already been rendered
        self._on_settled, self._on_denied = on_settled, on_denied
        self._token = self._token_in_use = ""
        self._woken = Event()
        self._stopping = self._reload_requested = False

    def stop(self) -> None:
        """Wake the rendering loop and make ``run`` return. This does not wait for it."""
        self._stopping = True
        self._woken.set()

    def set_token(self, token: str) -> None:
        """Render everything with a new token."""
        self._token = token
        self._woken.set()

    def reload(self) -> None:
        """Read the templates again, and render those that have changed."""
        self._reload_requested = True
        self._woken.set()

    def run(self) -> None:
        """Render each template when it is due, and all of them after the token changes, until ``stop`` is called.
        Raises RenderFailed if a rendering error is fatal.
        """
        while not self._stopping:
            if self._token != self._token_in_use:
                self._token_in_use = self._token
                self._sources.set_token(self._token_in_use)
                self._failures.clear()
                for rendering in self._renderings:
                    rendering.schedule(self._clock())
            if self._reload_requested:
                self._reload_requested = False
                self._read_templates()
            pause = self._process_due() if self._token_in_use else _NEVER
            self._woken.wait(min(pause, MAX_SLEEP_SECONDS))
            self._woken.clear()

    def _read_templates(self) -> None:
        """Reload the source of every template, and schedule those that changed for immediate rendering. Errors are only
        logged.
        """
        for rendering in self._renderings:
            try:
                if rendering.read():
                    rendering.schedule(self._clock())
            except ConfigError as error:
                _log.error("failed to reload the template: %s", error)

    def _process_due(self) -> float:
        """Refresh the secrets and render the templates that are due. Returns the seconds until more work is due."""
        self._refresh_sources()
        self._schedule_deleted_files()
        busy = any(rendering.due < _NEVER for rendering in self._renderings)
        rendered: dict[_Rendering, Command | None] = {}
        try:
            for rendering in self._render_order:
                if rendering.due <= self._clock() and not self._stopping:
                    rendered[rendering] = self._render(rendering)
            # Decided now, because a secret that is read again during a slow command schedules its template again.
            is_settled = all(rendering.due == _NEVER for rendering in self._renderings)
        finally:
            self._run_commands(rendered)
        for rendering, command in rendered.items():
            if command:
                rendering.keeps_file = os.path.lexists(rendering.target.destination)
        if is_settled:
            used = {key for rendering in self._renderings for key in rendering.used}
            self._sources.evict_unused(used)
            self._failures = {key: failures for key, failures in self._failures.items() if key in used}
            if busy:
                self._on_settled()
        due = min(self._sources.due, self._files_due, *(rendering.due for rendering in self._renderings))
        return max(0.0, due - self._clock())

    def _refresh_sources(self) -> None:
        """Renew or reread the secrets that are due, and schedule the templates of those that have changed."""
        for key, changed in self._sources.refresh(self._on_refresh_error):
            self._failures.pop(key, None)
            for rendering in self._renderings:
                if changed and key in rendering.used:
                    rendering.schedule(self._clock())

    def _schedule_deleted_files(self) -> None:
        """Schedule the templates whose files are gone. A certificate or a constant has no secret that would do that."""
        now = self._clock()
        if now < self._files_due:
            return
        self._files_due = now + max(self._config.static_secret_render_interval, _MIN_FILE_CHECK_SECONDS)
        for rendering in self._renderings:
            if rendering.keeps_file and rendering.due == _NEVER and not os.path.lexists(rendering.target.destination):
                rendering.schedule(now)

    def _run_commands(self, rendered: Mapping[_Rendering, Command | None]) -> None:
        """Run the commands in the order of their templates. Leases are renewed meanwhile, but no file changes.

        Each command runs once, after all of its files are written, such as a certificate and its key.
        """
        commands: dict[Command, str] = {}
        for rendering in self._renderings:
            if command := rendered.get(rendering):
                commands.setdefault(command, rendering.target.destination)
        if not commands:
            return
        runner = Thread(target=run_commands, args=(commands,), name="commands", daemon=True)
        runner.start()
        try:
            while True:
                runner.join(min(max(0.0, self._sources.due - self._clock()), MAX_SLEEP_SECONDS))
                # After a new login, everything is read again with the new token.
                if not runner.is_alive() or self._stopping or self._token != self._token_in_use:
                    break
                self._refresh_sources()
        finally:
            runner.join()

    def _render(self, rendering: _Rendering) -> Command | None:
        """Render a template to its target, and return the command to run, if any. Schedules a retry on failure."""
        target, used = rendering.target, set[Key]()
        functions = self._sources.functions(used, target.destination, target.sandbox)
        try:
            text = rendering.template.render(functions)
            try:
                command = target.put(text, self._sources.versions(used))
            except OSError as error:
                raise TemplateError(format_error(error)) from None
        except (ClientError, SecretNotFound, OSError, TemplateError) as error:
            rendering.due = self._clock() + self._handle_failure(error, rendering.failures, target.config.origin)
            return None
        finally:
            rendering.used = used
        rendering.due = _NEVER
        rendering.failures.reset()
        return command

    def _on_refresh_error(self, key: Key, error: Exception) -> float:
        """Record a failure to refresh a secret, and return the backoff in seconds."""
        return self._handle_failure(error, self._failures.setdefault(key, _Failures(self._retry_policy)))

    def _handle_failure(self, error: Exception, failures: _Failures, origin: str = "") -> float:
        """Log an error, and return the backoff in seconds.

        With ``exit_on_retry_failure``, raises RenderFailed after too many attempts, or immediately if the template
        itself fails, for example because of a missing key or directory.
        """
        failures.count += 1
        final = isinstance(error, TemplateError) or failures.count >= self._retry_policy.attempts
        if final and self._config.exit_on_retry_failure:
            raise RenderFailed(f"{origin}: {format_error(error)}" if origin else format_error(error))
        if isinstance(error, APIError) and error.status == 403:
            self._on_denied()
        pause = failures.backoff.capped_delay(failures.count, error.retry_after if isinstance(error, APIError) else "")
        log_fields: dict[str, Any] = {"template": origin} if origin else {}
        _log.error("cannot render", extra=values(**log_fields, error=format_error(error), backoff=f"{pause:.2f}s"))
        return pause
