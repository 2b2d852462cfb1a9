"""``caveau run``: runs a command with secrets in its environment, without a configuration file."""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import signal
import tempfile
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from ..cli import terminal, token_store
from ..cli.client import Client, ClientError, normalize_path
from ..cli.command import Arity, Command
from ..cli.commands.kv_mount import lookup_mount
from ..cli.durations import SECOND
from ..cli.errors import CommandError
from ..cli.flags import Flag, Flags
from ..cli.invocation import Invocation
from ..framework.host.files import write_private
from ..framework.records import record_class
from ..server.config import ConfigError, ServerConfig, parse_directive
from ..server.process.os_integration import start_logging
from .config import (
    AgentConfig,
    AutoAuthConfig,
    ExecConfig,
    MethodConfig,
    TemplateConfig,
    TemplatesConfig,
    VaultConfig,
    parse_signal,
)
from .methods import Method
from .rendering import Target
from .run import Agent
from .supervisor import Supervisor
from .variables import format_skipped_fields, rejection_reason

_TMPFS_DIRECTORY = "/dev/shm"  # noqa: S108 - a file system in memory; the files are in a private folder
_VARIABLE_NAME = re.compile(r"(?!\.)[^=\0/]+")  # must also be a valid file name
_FILE_SUFFIX = "_FILE"  # appended to the name of a variable that holds a file path


class CurrentToken(Method):
    """An auth method that uses the CLI's current token, and detects a new one, for example after ``caveau login``."""

    def __init__(self) -> None:
        self._used = ""

    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return an empty login path and the CLI's current token, which is used directly instead of logging in."""
        self._used = token_store.current_token()
        return "", {"token": self._used}

    def has_new_credentials(self) -> bool:
        return token_store.current_token() not in ("", self._used)


@record_class(frozen=True, slots=True)
class Source:
    """A secret whose fields become environment variables.

    ``cli_path`` is its path as in ``caveau kv``, ``path`` its API path, and ``data_expression`` the template expression
    for its fields. ``names`` maps variables to fields. If it is empty, every field becomes a variable of the same name.
    """

    cli_path: str
    path: str
    data_expression: str
    names: Mapping[str, str]


class FieldsTarget:
    """A render target that stores the fields of a secret in ``variables``. ``suffix`` is what will be appended to their
    names in the environment.
    """

    destination = sandbox = ""
    wait = (0.0, 0.0)

    def __init__(self, source: Source, suffix: str) -> None:
        path = json.dumps(source.path)
        contents = f"{{{{ with secret {path} }}}}{{{{ {source.data_expression} | toJSON }}}}{{{{ end }}}}"
        self.config = TemplateConfig(origin=source.path, contents=contents)
        self.variables: dict[str, str] = {}
        self._source, self._suffix = source, suffix
        self._skipped: Mapping[str, str] = {}

    def put(self, text: str) -> None:
        """Replace ``variables`` with the fields of the JSON secret ``text``. Raises OSError if a field is missing."""
        data: dict[str, Any] = json.loads(text or "{}")
        names = self._source.names or self._safe_names(data)
        if missing := sorted(field for field in names.values() if field not in data):
            raise OSError(0, f"field {missing[0]} does not exist")
        self.variables.clear()
        for name, field in names.items():
            value = data[field]
            self.variables[name] = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)

    def _safe_names(self, fields: Iterable[str]) -> dict[str, str]:
        """Map each field that is safe as a variable name to itself, and warn about the others."""
        rejected = {name: reason for name in fields if (reason := rejection_reason(name, self._suffix))}
        if rejected and rejected != self._skipped:
            path = self._source.cli_path
            terminal.warn(format_skipped_fields(path, rejected, f"To set one anyway, use -env=NAME={path}#FIELD"))
        self._skipped = rejected
        return {name: name for name in fields if name not in rejected}


class ProgramAgent(Agent):
    """The agent behind ``caveau run``. ``to_environment`` converts secret values to the child's environment
    variables.
    """

    def __init__(
        self,
        config: AgentConfig,
        client: Client,
        fields: Sequence[FieldsTarget],
        to_environment: Callable[[dict[str, str]], dict[str, str]],
        change_signal: int,
    ) -> None:
        self._fields, self._to_environment, self._change_signal = fields, to_environment, change_signal
        super().__init__(config, "", "run", client)

    def create_supervisor(self, config: ExecConfig) -> Supervisor:
        return Supervisor(config, self.exit_codes.put, self._to_environment, self._change_signal)

    def targets(self) -> Sequence[Target]:
        """Return the render targets for the secrets, and give the supervisor a live view of their environment
        variables. Later targets override earlier ones.
        """
        assert self.supervisor is not None
        self.supervisor.variables = ChainMap(*(target.variables for target in reversed(self._fields)))
        return self._fields

    def on_rendered(self) -> None:
        """Start or update the child process now that all secrets are rendered. From then on, rendering errors are only
        logged and no longer stop the agent.
        """
        super().on_rendered()
        if self.renderer is not None:
            self.renderer.disable_exit_on_failure()

    def reload(self, reload: Callable[[], AgentConfig]) -> None:
        """Forward SIGHUP to the child process."""
        if self.supervisor is not None:
            self.supervisor.signal(signal.SIGHUP)


def run_program(run: Invocation) -> int:
    """Implement ``caveau run``: run a command with secrets in its environment, and return the exit status."""
    flags = run.flags
    words = tuple(run.args[1:] if run.args[:1] == ["--"] else run.args)
    if not words:
        raise CommandError(
            "No command specified. Add it after --, for example: caveau run -secret=secret/app -- ./server", 1
        )
    sources = list(_parse_sources(run.client, flags))
    if not sources:
        raise CommandError("No secrets specified. Use -secret=PATH or -env=NAME=PATH#FIELD.", 1)
    try:
        change_signal = parse_signal(flags.get_string("signal")) if flags.get_string("signal") else 0
        config = AgentConfig(
            process=ServerConfig(log_level=parse_directive("log_level", flags.get_string("log-level"))),
            vault=VaultConfig(num_retries=-1),
            auto_auth=AutoAuthConfig(method=MethodConfig(method=CurrentToken())),
            exec=ExecConfig(command=words, restart_on_secret_changes="never" if change_signal else "always"),
            template_config=TemplatesConfig(
                exit_on_retry_failure=True, static_secret_render_interval=flags.get_int("interval") / SECOND
            ),
        )
    except (ConfigError, ValueError) as error:
        raise CommandError(str(error), 1) from None
    start_logging(config.process)
    with contextlib.ExitStack() as stack:
        to_environment = stack.enter_context(_secret_files()) if flags.get_bool("files") else dict
        fields = [FieldsTarget(source, _FILE_SUFFIX if flags.get_bool("files") else "") for source in sources]
        return ProgramAgent(config, run.client, fields, to_environment, change_signal).run(lambda: config)


def _parse_sources(client: Client, flags: Flags) -> Iterator[Source]:
    """Yield the secrets that the flags select. Those from ``-env`` come last, because they take precedence.

    Raises CommandError if a flag is malformed or a mount cannot be found.
    """
    names_by_path: dict[str, dict[str, str]] = {}
    for name, source in flags.get_pairs("env").items():
        path, sign, field = source.rpartition("#")
        if not sign or not path or not field or not _VARIABLE_NAME.fullmatch(name):
            raise CommandError(f"-env={name}={source}: write -env=NAME=PATH#FIELD", 1)
        names_by_path.setdefault(path, {})[name] = field
    for path, names in [*((secret_path, {}) for secret_path in flags.get_strings("secret")), *names_by_path.items()]:
        path = normalize_path(path.strip()).strip("/")
        try:
            mount, version = lookup_mount(client, path)
        except ClientError as error:
            raise CommandError(f"Error finding {path}: {error}", 2) from None
        if version == 2:
            yield Source(path, f"{mount}/data/{path.removeprefix(mount).strip('/')}", ".Data.data", names)
        else:
            yield Source(path, path, ".Data", names)


@contextlib.contextmanager
def _secret_files() -> Iterator[Callable[[dict[str, str]], dict[str, str]]]:
    """Yield a function that writes values to files in a private, preferably in-memory directory, which is removed on
    exit.

    The function returns the variables with their paths, such as ``PASSWORD_FILE`` for ``PASSWORD``.
    """
    directory = Path(
        tempfile.mkdtemp(prefix="caveau-", dir=_TMPFS_DIRECTORY if Path(_TMPFS_DIRECTORY).is_dir() else None)
    )

    def present(variables: dict[str, str]) -> dict[str, str]:
        for name, value in variables.items():
            write_private(directory / name, value.encode(errors="surrogateescape"))
        for old in directory.iterdir():
            if old.name not in variables:
                old.unlink()
        return {f"{name}{_FILE_SUFFIX}": str(directory / name) for name in variables}

    try:
        yield present
    finally:
        shutil.rmtree(directory, ignore_errors=True)


RUN = Command(
    "run",
    run_program,
    "Runs PROGRAM with secrets as environment variables. PROGRAM is restarted when a secret changes. Unlike\n"
    '"caveau agent", this command needs no configuration file.\n\n'
    "Each field of a secret becomes a variable of the same name. Fields are skipped if their names could change\n"
    "how a shell, the dynamic loader or a language runtime behaves, such as PATH, LD_PRELOAD or PYTHONPATH.\n\n"
    "    $ caveau run -secret=secret/shop -- ./server\n"
    "    $ caveau run -env=DB_PASSWORD=secret/db#password -- psql",
    summary="Run a command with secrets in its environment",
    usage="[options] -- PROGRAM [ARGUMENT...]",
    arity=Arity(0, None),
    forwards_args=True,
    flags=(
        Flag("secret", "strings", "Path of a secret whose fields become environment variables. May be repeated."),
        Flag("env", "key=value", "A variable and its source, as NAME=PATH#FIELD. May be repeated."),
        Flag(
            "files",
            "bool",
            "Write the values to in-memory files. Each variable is replaced by a variable with the suffix _FILE that "
            "contains the file's path. For example, PASSWORD_FILE is set instead of PASSWORD.",
        ),
        Flag(
            "signal",
            "string",
            "Signal to send instead of restarting the command when a secret changes, such as HUP. Use it with -files.",
        ),
        Flag("interval", "duration", "How often to check for changes. The default is 1m.", default=60 * SECOND),
        Flag(
            "log-level", "string", "Log level: trace, debug, info, warn or error. The default is warn.", default="warn"
        ),
    ),
)
