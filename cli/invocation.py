"""A single run of a command: its flags and arguments, its client, and its output."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, redirect_stdout
from io import StringIO
from typing import TYPE_CHECKING, Any

from . import envelope, environment, terminal, values
from .envelope import Secret
from .errors import CommandError
from .flags import Flags

if TYPE_CHECKING:
    from .client import Client


class Invocation:
    """The argument of each handler. ``format`` is ``table``, ``json``, ``yaml``, ``raw`` or ``pretty``. ``hint`` is
    printed if the command finds nothing, or the server refuses it."""

    def __init__(self, flags: Flags, args: list[str], format: str = "table") -> None:
        self.flags = flags
        self.args = args
        self.format = format
        self.hint = ""
        self._client: Client | None = None

    @property
    def client(self) -> Client:
        """The client, created on first use. Raises SetupError."""
        from .client import Client, Settings  # commands without a server do not load it

        if self._client is None:
            self._client = Client(Settings.of(self.flags))
        return self._client

    @property
    def table(self) -> bool:
        """Whether the output is for people."""
        return self.format == "table"

    # -- output: each method returns the exit code -----------------------------------------------

    def say(self, text: str) -> int:
        print(text)
        return 0

    def once(self, show: Callable[[], int]) -> int:
        """Print what cannot be shown again, such as new keys. If standard output fails, for example because the disk is
        full, print it to standard error."""
        with redirect_stdout(StringIO()) as held:
            code = show()
        try:
            print(held.getvalue(), end="", flush=True)
        except OSError as e:
            terminal.error(f"standard output: {e.strerror}. This is shown only once:\n\n{held.getvalue()}")
            return 1
        return code

    def success(self, text: str) -> int:
        """Print a ``Success!`` line, but only in the table format."""
        return self.say(f"Success! {text}") if self.table else 0

    def secret(self, secret: Secret, field: str = "") -> int:
        """Print a secret or one of its fields."""
        if field:
            hint = ": the answer is wrapped. Leave out -field to see its token" if secret.get("wrap_info") else ""
            return self.field(envelope.field(secret, field), field, f"secret{hint}")
        if not self.table:
            return self.data(envelope.machine(secret))
        self.warnings(secret)
        found = envelope.rows(secret)
        return self.rows(found) if found else 0

    def data(self, value: Any) -> int:
        """Print ``value`` as JSON or YAML. Maps keep their order."""
        sys.stdout.write(self._formatted(value) + ("\n" if self.format == "json" else ""))
        return 0

    def field(self, value: Any, name: str, where: str) -> int:
        """Print a single value without its name. For None, the error is "not present"."""
        if value is None:
            raise CommandError(f'Field "{name}" not present in {where}', 1)
        written = values.text(value) if self.table else self._formatted(values.ordered(value))
        sys.stdout.write(written + ("\n" if sys.stdout.isatty() and not written.endswith("\n") else ""))
        return 0

    def rows(self, rows: Sequence[Sequence[str]], header: Sequence[str] = ("Key", "Value")) -> int:
        return self.say(values.table(header, rows))

    def warnings(self, secret: Secret | None) -> None:
        """Print the server's warnings to standard error."""
        if secret and secret.get("warnings"):
            lines = [terminal.wrap(f"* {warning}", "  ") + "\n" for warning in secret["warnings"]]
            terminal.warn("WARNING! The following warnings were returned from Caveau:\n\n" + "\n".join(lines))

    # -- failures -------------------------------------------------------------------------------

    @contextmanager
    def failing(self, what: str) -> Iterator[None]:
        """Convert a failed request to the message ``what: reason`` and exit code 2."""
        from .client import APIError, ClientError

        try:
            yield
        except APIError as e:
            terminal.error(f"{what}: {e}" if what else str(e))
            if e.secret is not None and self.format not in ("pretty", "raw"):
                self.secret(e.secret)
            raise CommandError("") from e
        except ClientError as e:
            raise CommandError(f"{what}: {e}" if what else str(e)) from e

    def prompt(self, question: str, problem: Callable[[str], str], code: int = 1) -> str:
        """Prompt for a secret on the terminal, and return it exactly as typed. If that fails, ``problem`` creates the
        message, and ``code`` is the exit code."""
        reason = "-non-interactive disables prompts" if self.flags.on("non-interactive") else ""
        try:
            if not reason:
                return terminal.ask_hidden(question)
        except OSError as e:
            reason = str(e)
        raise CommandError(terminal.wrap(problem(reason)), code)

    def _formatted(self, value: Any) -> str:
        if self.format == "json":
            return values.to_json(value)
        if self.format == "yaml":
            return values.to_yaml(value)
        raise CommandError(f"Could not parse output: cannot use the {self.format} formatter for this type", 1)


def chosen_format(arguments: list[str]) -> str:
    """The output format: from ``-format`` at any position, else from the environment, else ``table``.

    Raises CommandError if the format is invalid.
    """
    chosen = environment.lookup("FORMAT")
    for position, argument in enumerate(arguments):
        if argument == "--":
            break
        name, sign, text = argument.lstrip("-").partition("=")
        if argument.startswith("-") and name == "format":
            chosen = (text if sign else "".join(arguments[position + 1 : position + 2])) or chosen
    chosen = chosen.lower() or "table"
    if chosen == "yml":
        chosen = "yaml"
    if chosen not in ("table", "json", "yaml", "raw", "pretty"):
        raise CommandError(f"Invalid output format: {chosen}", 1)
    return chosen
