"""Renders templates, again and again as their secrets change."""

from __future__ import annotations

import logging
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any, NamedTuple, Protocol

from ..cli.client import APIError, Client, ClientError
from ..server.config import ConfigError
from ..server.logs.logs import values
from .config import FileTemplateConfig, TemplateConfig, TemplatesConfig
from .files import Destination, cause
from .lifetimes import LOOK_SECONDS, Backoff, Elapsed
from .saved import Saved
from .sources import Key, Missing, Sources
from .template import UNSUPPORTED_FUNCTIONS, Template, TemplateError

_log = logging.getLogger("caveau.agent.template")

_NEVER = float("inf")


class RenderFailed(Exception):
    """A template could not be rendered, and ``exit_on_retry_failure`` is set."""


class Target(Protocol):
    """Where the text of a template goes."""

    destination: str
    sandbox: str
    wait: tuple[float, float]

    @property
    def config(self) -> TemplateConfig: ...

    def put(self, text: str) -> Command | None:
        """Returns what to run because the text is another one. Raises OSError."""


class Command(NamedTuple):
    """``seconds``: how long it may take; 0 for any time."""

    words: tuple[str, ...]
    seconds: float


class File:
    def __init__(self, config: FileTemplateConfig) -> None:
        self.wait = config.wait
        self.destination, self.sandbox = config.destination, config.sandbox_path
        self._config, self._file = config, Destination(config)

    @property
    def config(self) -> TemplateConfig:
        return self._config

    def put(self, text: str) -> Command | None:
        if not self._file.write(text.encode(errors="surrogateescape")):
            return None
        _log.info("rendered", extra=values(path=self.destination))
        return Command(self._config.command, self._config.command_timeout) if self._config.command else None


def _run(command: Command, path: str) -> None:
    """Run the command of the rendered file ``path``."""
    told = values(path=path)
    try:
        # With a process group of its own, all that it has started can be ended too.
        process = subprocess.Popen(command.words, stdin=subprocess.DEVNULL, process_group=0)  # noqa: S603
    except OSError as error:
        _log.error("the command has failed: %s", cause(error), extra=told)
        return
    try:
        if code := process.wait(command.seconds or None):
            _log.error("the command has failed: exit code %d", code, extra=told)
    except subprocess.TimeoutExpired:
        _log.error("the command took more than %g seconds", command.seconds, extra=told)
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Patience(NamedTuple):
    """How to deal with errors: after ``attempts``, the agent ends if it should. The pauses between them are in
    seconds."""

    attempts: int
    shortest: float
    longest: float


class _Failures:
    """The errors since the last success."""

    def __init__(self, patience: Patience) -> None:
        self.count = 0
        self.backoff = Backoff(patience.shortest, patience.longest)

    def reset(self) -> None:
        self.count = 0
        self.backoff.reset()


class _Rendering:
    """A template and its state: ``due`` is when to render it, ``since`` when it first had to be."""

    def __init__(self, target: Target, functions: Mapping[str, Callable[..., Any]], patience: Patience) -> None:
        self.target, self.failures = target, _Failures(patience)
        self.used: set[Key] = set()
        self.due, self.since = 0.0, 0.0
        self._functions = functions
        self._source: bytes | None = None  # an empty one is a template, too
        self.read()

    def read(self) -> bool:
        """Read the template. Returns whether it is another one than before. Raises ConfigError."""
        config = self.target.config
        try:
            source = config.contents.encode() or Path(config.source).read_bytes()
            if source == self._source:
                return False
            self._source = source  # also if it is invalid: once is enough to say so
            text = source.decode("utf-8-sig")
            template = Template(text, config.left_delimiter, config.right_delimiter, config.error_on_missing_key)
            denied = dict.fromkeys(config.function_denylist, "function_denylist forbids it")
            template.check(
                {name: each for name, each in self._functions.items() if name not in denied},
                UNSUPPORTED_FUNCTIONS | denied,
            )
        except (OSError, UnicodeDecodeError) as error:
            raise ConfigError(f"{config.origin}: {config.source} cannot be read: {error}") from None
        except TemplateError as error:
            raise ConfigError(f"{config.origin}: {config.source}: {error}".replace(": : ", ": ")) from None
        self.template = template
        return True

    def change(self, now: float) -> None:
        """Render soon. Several changes in a short time are rendered once."""
        shortest, longest = self.target.wait
        if self.due == _NEVER:
            self.since = now
        self.due = min(now + shortest, self.since + longest)


class Renderer:
    """``on_settled`` is called when all templates are rendered. ``on_refused`` is called if the server refuses the
    token."""

    def __init__(
        self,
        targets: Sequence[Target],
        config: TemplatesConfig,
        client: Client,
        patience: Patience,
        on_settled: Callable[[], None],
        on_refused: Callable[[], None],
        saved: Saved,
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._config, self._clock = config, clock or Elapsed()
        files = [each.destination for each in targets if isinstance(each, File)]
        self._sources = Sources(client, config, saved, self._clock, files)
        functions = self._sources.functions(set())
        self._renderings = [_Rendering(each, functions, patience) for each in targets]
        self._patience = patience
        self._failures: dict[Key, _Failures] = {}  # of secrets that are rendered already
        self._on_settled, self._on_refused = on_settled, on_refused
        self._token = ""
        self._woken = Event()
        self._stopping = self._reloads = False

    def stop(self) -> None:
        self._stopping = True
        self._woken.set()

    def use(self, token: str) -> None:
        """Render everything with a new token."""
        self._token = token
        self._woken.set()

    def keep_trying(self) -> None:
        """From this time on, log errors instead of ending, as if ``exit_on_retry_failure`` was not set."""
        self._config = replace(self._config, exit_on_retry_failure=False)

    def reload(self) -> None:
        """Read the templates again, and render those that have changed."""
        self._reloads = True
        self._woken.set()

    def run(self) -> None:
        """Render until ``stop``. Raises RenderFailed."""
        used = ""
        while not self._stopping:
            if self._token != used:
                used = self._token
                self._sources.use(used)
                self._failures.clear()
                for each in self._renderings:
                    each.change(self._clock())
            if self._reloads:
                self._reloads = False
                self._read_templates()
            pause = self._work() if used else _NEVER
            self._woken.wait(min(pause, LOOK_SECONDS))
            self._woken.clear()

    def _read_templates(self) -> None:
        for each in self._renderings:
            try:
                if each.read():
                    each.change(self._clock())
            except ConfigError as error:
                _log.error("the template is not reloaded: %s", error)

    def _work(self) -> float:
        """Do what is due. Returns the seconds until there is something else."""
        for key, changed in self._sources.refresh(self._not_refreshed):
            self._failures.pop(key, None)
            for each in self._renderings:
                if changed and key in each.used:
                    each.change(self._clock())
        busy = any(each.due < _NEVER for each in self._renderings)
        # Each runs once, after all its files are there, such as a certificate and its key.
        commands: dict[Command, str] = {}
        try:
            for each in self._renderings:
                if each.due <= self._clock() and not self._stopping and (command := self._render(each)):
                    commands.setdefault(command, each.target.destination)
        finally:
            for command, path in commands.items():
                _run(command, path)
        due = min(each.due for each in self._renderings)
        if due == _NEVER:
            used = {key for each in self._renderings for key in each.used}
            self._sources.forget_unused(used)
            self._failures = {key: each for key, each in self._failures.items() if key in used}
            if busy:
                self._on_settled()
        return max(0.0, min(due, self._sources.due) - self._clock())

    def _render(self, rendering: _Rendering) -> Command | None:
        target, used = rendering.target, set[Key]()
        functions = self._sources.functions(used, target.destination, target.sandbox)
        try:
            text = rendering.template.render(functions)
            try:
                command = target.put(text)
            except OSError as error:
                raise TemplateError(cause(error)) from None
        except (ClientError, Missing, OSError, TemplateError) as error:
            rendering.due = self._clock() + self._failed(error, rendering.failures, target.config.origin)
            return None
        finally:
            rendering.used = used
        rendering.due = _NEVER
        rendering.failures.reset()
        return command

    def _not_refreshed(self, key: Key, error: Exception) -> float:
        return self._failed(error, self._failures.setdefault(key, _Failures(self._patience)))

    def _failed(self, error: Exception, failures: _Failures, origin: str = "") -> float:
        """Log an error. Returns how long to wait. Raises RenderFailed after too many, and at once if the secrets are
        there, but the template fails, such as for a missing key or directory."""
        failures.count += 1
        final = isinstance(error, TemplateError) or failures.count >= self._patience.attempts
        if final and self._config.exit_on_retry_failure:
            raise RenderFailed(f"{origin}: {cause(error)}" if origin else cause(error))
        if isinstance(error, APIError) and error.status == 403:
            self._on_refused()
        pause = failures.backoff.next()
        told: dict[str, Any] = {"template": origin} if origin else {}
        _log.error("cannot render", extra=values(**told, error=cause(error), backoff=f"{pause:.2f}s"))
        return pause
