"""A single run of a command: its flags and arguments, its client, and its output."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, redirect_stdout
from io import StringIO
from typing import TYPE_CHECKING, Any

from . import envelope, environment, terminal, values
from .envelope import Secret
from .errors import CommandError
from .flags import Flags

if TYPE_CHECKING:
    from .http.client import Client


class Invocation:
    """The context that is passed to each command handler.

    ``format`` is ``table``, ``json``, ``yaml``, ``raw`` or ``pretty``. ``hint`` is printed if the command fails with
    exit code 2, because nothing was found or the server returned an error. ``is_composed`` is as in ``Settings``.
    """

    def __init__(self, flags: Flags, args: list[str], format: str = "table", *, is_composed: bool = False) -> None:
        self._is_composed = is_composed
        self.flags = flags
        self.args = args
        self.format = format
        self.hint = ""
        self._client: Client | None = None

    @property
    def client(self) -> Client:
        """The client, created on first use. Raises SetupError if the settings are invalid."""
        from .http.client import Client  # imported lazily for commands that need no server
        from .http.settings import Settings

        if self._client is None:
            self._client = Client(Settings.from_flags(self.flags)._replace(is_composed=self._is_composed))
        return self._client

    def use_client(self, client: Client) -> None:
        """Replace the client that the flags and the environment describe."""
        self._client = client

    @property
    def echoing_client(self) -> Client:
        """The client for a command's only request, whose response the command prints even if it is wrapped.

        As in Vault, a request that waits for approval then prints its wrapping token, with exit code 0.
        """
        return self.client.with_settings(returns_held=True)

    @property
    def is_table(self) -> bool:
        """Whether the output format is the human-readable table."""
        return self.format == "table"

    # -- output: each method returns the exit code -----------------------------------------------

    def echo(self, text: str) -> int:
        """Print ``text`` to standard output, and return exit code 0."""
        print(text)
        return 0

    def print_once(self, show: Callable[[], int]) -> int:
        """Call ``show`` to print output that cannot be retrieved again, such as new keys, and return its exit code.

        If writing to standard output fails, for example on a full disk, the output goes to standard error and the exit
        code is 1. If standard output is a file, other users lose their access to it.
        """
        with redirect_stdout(StringIO()) as buffer:
            code = show()
        terminal.make_output_private()
        try:
            print(buffer.getvalue(), end="", flush=True)
        except OSError as e:
            terminal.error(f"standard output: {e.strerror}. This is shown only once:\n\n{buffer.getvalue()}")
            return 1
        return code

    def print_success(self, text: str) -> int:
        """Print a ``Success!`` line, but only in the table format."""
        return self.echo(f"Success! {text}") if self.is_table else 0

    def print_secret(self, secret: Secret, field: str = "") -> int:
        """Print a secret or one of its fields."""
        if field:
            hint = ": the response is wrapped. Omit -field to see the wrapping token" if secret.get("wrap_info") else ""
            return self.print_field(envelope.get_field(secret, field), field, f"secret{hint}", secret.get("data") or ())
        if not self.is_table:
            return self.print_data(envelope.structured_output(secret))
        self.print_warnings(secret)
        rows = envelope.secret_rows(secret)
        return self.print_table(rows) if rows else 0

    def print_data(self, value: Any) -> int:
        """Print ``value`` as JSON or YAML. Maps keep their order."""
        sys.stdout.write(self._serialize(value) + ("\n" if self.format == "json" else ""))
        return 0

    def print_field(self, value: Any, name: str, source: str, names: Iterable[str] = ()) -> int:
        """Print the value of the field ``name`` alone.

        If it is None, raises CommandError: not present in ``source``. The error suggests a similar one of ``names``.
        """
        if value is None:
            from .spelling import suggest_name

            suggestion = suggest_name(name, (each for each in names if each != name))
            raise CommandError(f'Field "{name}" not present in {source}{suggestion}', 1)
        text = values.to_text(value) if self.is_table else self._serialize(values.sort_keys(value))
        sys.stdout.write(text + ("\n" if sys.stdout.isatty() and not text.endswith("\n") else ""))
        return 0

    def print_table(self, rows: Sequence[Sequence[str]], header: Sequence[str] = ("Key", "Value")) -> int:
        """Print ``rows`` as a table under ``header``."""
        return self.echo(values.format_table(header, rows))

    def print_warnings(self, secret: Secret | None) -> None:
        """Print the server's warnings to standard error."""
        if secret and secret.get("warnings"):
            lines = [terminal.wrap(f"* {warning}", "  ") + "\n" for warning in secret["warnings"]]
            terminal.warn("WARNING! The following warnings were returned from Caveau:\n\n" + "\n".join(lines))

    # -- failures -------------------------------------------------------------------------------

    @contextmanager
    def on_error(self, prefix: str) -> Iterator[None]:
        """Convert a ClientError raised in the block to the message ``prefix: reason`` and a CommandError (exit code 2).

        Any data or warnings in the error response are printed too.
        """
        from .http.client import APIError, ApprovalRequired, ClientError

        try:
            yield
        except APIError as e:
            terminal.error(f"{prefix}: {e}" if prefix else str(e))
            if isinstance(e, ApprovalRequired) and e.secret and self.format not in ("json", "yaml"):
                with redirect_stdout(sys.stderr):  # A script could take standard output for the result.
                    self.print_table(envelope.secret_rows(e.secret))
            elif e.secret is not None and self.format not in ("pretty", "raw"):
                self.print_secret(e.secret)
            raise CommandError("") from e
        except ClientError as e:
            raise CommandError(f"{prefix}: {e}" if prefix else str(e)) from e

    def prompt(self, question: str, describe_error: Callable[[str], str], code: int = 1) -> str:
        """Prompt for a secret with hidden input, and return it exactly as typed.

        If prompting is impossible, raises CommandError with the message ``describe_error(reason)`` and exit code
        ``code``.
        """
        reason = "-non-interactive disables prompts" if self.flags.get_bool("non-interactive") else ""
        try:
            if not reason:
                return terminal.prompt_hidden(question)
        except OSError as e:
            reason = str(e)
        raise CommandError(terminal.wrap(describe_error(reason)), code)

    def _serialize(self, value: Any) -> str:
        """Serialize ``value`` as JSON or YAML. Raises CommandError for any other output format."""
        if self.format == "json":
            return values.to_json(value)
        if self.format == "yaml":
            return values.to_yaml(value)
        raise CommandError(f"Could not parse output: cannot use the {self.format} formatter for this type", 1)


def output_format(arguments: list[str]) -> str:
    """Return the output format: from ``-format`` at any position, else from the environment, else ``table``.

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
