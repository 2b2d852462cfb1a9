"""The entry point of the ``caveau`` command.

Exit codes match the Vault CLI: 0 for success, 1 for a usage error, 2 if the server returned an error or nothing was
found, and 127 for an unknown command.
"""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import io
import os
import sys
from typing import TYPE_CHECKING

from .command import Command, Group, find_command
from .flags import Flags, UsageError

if TYPE_CHECKING:
    from .errors import CommandError
    from .invocation import Invocation


def main(argv: list[str] | None = None) -> int:
    """Run a command line (``sys.argv`` by default), and return its exit code."""
    if argv is None:
        _configure_process()
        if "COMP_LINE" in os.environ:
            from .completion import print_completions

            print_completions()
            return 0
    arguments = list(sys.argv[1:] if argv is None else argv)
    try:
        code = _dispatch(arguments)
        sys.stdout.flush()
    except OSError as e:  # commands report their other OSErrors themselves
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if not isinstance(e, BrokenPipeError):
            print(f"{e.filename or 'standard output'}: {e.strerror}", file=sys.stderr)
        return 1
    except ModuleNotFoundError as e:
        if not sys.platform.endswith("win32") or e.name not in _UNIX_ONLY_MODULES:
            raise
        from .errors import NEEDS_UNIX

        print(NEEDS_UNIX, file=sys.stderr)
        return 1
    except UsageError as e:
        print(e, file=sys.stderr)
        return 1
    except RecursionError:
        print("The data is nested too deeply.", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print(file=sys.stderr)
        return 130
    return code


_UNIX_ONLY_MODULES = {"fcntl", "grp", "pwd", "resource"}


class EscapingWriter(io.TextIOWrapper):
    """A stdout wrapper that escapes control characters, so that a secret cannot manipulate the terminal."""

    def write(self, text: str) -> int:
        return super().write(text.translate(_CONTROL_ESCAPES))


_CONTROL_ESCAPES = {code: f"\\x{code:02x}" for code in (*range(32), *range(127, 160)) if chr(code) not in "\t\n\r"}


def _configure_process() -> None:
    """Configure the standard streams and the garbage collector for a command-line run.

    The streams use UTF-8 regardless of the locale, and preserve invalid bytes and line endings so that secrets are not
    altered.
    """
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        if getattr(sys, name) is None:  # if it is closed, the next opened file would take its descriptor and its output
            setattr(sys, name, open(os.devnull, "w" if number else "r"))  # noqa: SIM115 - open until the end
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors="surrogateescape", newline="")
    if isinstance(sys.stdout, io.TextIOWrapper) and isinstance(raw := sys.stdout.buffer, io.RawIOBase):
        # With PYTHONUNBUFFERED, as in the container image, Python ignores partial writes, so add a buffer.
        sys.stdout.detach()
        sys.stdout = io.TextIOWrapper(io.BufferedWriter(raw), "utf-8", "surrogateescape", line_buffering=True)
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.isatty():
        sys.stdout = EscapingWriter(sys.stdout.detach(), "utf-8", "surrogateescape", line_buffering=True)


def _dispatch(arguments: list[str]) -> int:
    """Handle the version, completion and help flags, or find the command and run it. Returns the exit code."""
    from .tree import ROOT, composes_requests

    if arguments in (["-v"], ["-version"], ["--version"]):
        arguments = ["version"]
    if arguments in (["-autocomplete-install"], ["-autocomplete-uninstall"]):
        from . import completion

        changed = completion.install(remove=arguments[0] == "-autocomplete-uninstall")
        print(*(f"Updated {file}. The change takes effect in new shells." for file in changed), sep="\n")
        return 0
    node, words, rest = find_command(ROOT, arguments)
    if isinstance(node, Group) and rest[:1] == ["help"]:
        return _dispatch([*words, *rest[1:], "-h"])
    before_separator = rest[: rest.index("--")] if "--" in rest else rest
    if any(argument in ("-h", "-help", "--help") for argument in before_separator) and (
        words or rest[0].startswith("-")
    ):
        from .help import help_page

        print(help_page(node, words))
        return 0
    if (
        not words
        and rest
        and rest[0].startswith("-")
        and find_command(ROOT, [a for a in rest if not a.startswith("-")])[1]
    ):
        print("Flags must come after the command: caveau <command> [flags] [args].", file=sys.stderr)
        return 1
    if isinstance(node, Group):
        if rest and not rest[0].startswith("-"):
            from .hints import suggest_commands

            print(f"Unknown command: caveau {' '.join([*words, rest[0]])}", file=sys.stderr)
            if suggestions := suggest_commands(node, words, rest[0]):
                print(f"Did you mean: {', '.join(suggestions)}", file=sys.stderr)
            print(f"To list the commands, run: {' '.join(['caveau help', *words])}", file=sys.stderr)
        else:
            from .help import help_page

            print(help_page(node, words), file=sys.stderr)
        return 1 if words else 127
    if node.verbatim:
        from .invocation import Invocation

        return node.handler(Invocation(Flags({}, frozenset()), rest))
    return _run_command(node, rest, is_composed=composes_requests(words))


def _run_command(command: Command, arguments: list[str], *, is_composed: bool) -> int:
    """Parse the flags, run the command's handler, and convert its errors to messages and an exit code."""
    from . import flags, terminal
    from .errors import CommandError, DryRunOutput, SetupError
    from .help import accepted_flags
    from .invocation import Invocation, output_format

    dry_run_kind, run = "", None
    try:
        format = output_format(arguments)
        values, rest = flags.parse(accepted_flags(command), arguments, mixed=command.mixes_flags)
        dry_run_kind = (
            "cURL string"
            if values.get_bool("output-curl-string")
            else "policy"
            if values.get_bool("output-policy")
            else ""
        )
        problem = command.arity.error_for(len(rest)) if command.arity else None
        if not (problem or command.forwards_args or command.mixes_flags):
            flags.reject_late_flags(command.flags, arguments, rest)
        if (ignored := flags.misplaced_flags(rest)) and format == "table" and not command.forwards_args:
            terminal.warn(
                "Command flags must be provided before positional arguments. "
                f"The following arguments will not be parsed as flags: [{','.join(ignored)}]"
            )
        if problem:
            raise CommandError(problem, 1)
        if format == "raw" and not command.raw and command.formats:
            raise CommandError("This command does not support the -format=raw option.", 1)
        if format == "yaml" and command.formats:
            from . import yaml_text  # noqa: F401 - without PyYAML, fail before a response such as unseal keys is lost
        run = Invocation(values, rest, format, is_composed=is_composed)
        code = command.handler(run)
    except DryRunOutput as output:
        print(output)
        return 0
    except UsageError as e:
        terminal.error(str(e))
        code = 1
    except SetupError as e:
        terminal.error(str(e))
        code = 2
    except CommandError as e:
        if str(e):
            terminal.error(str(e))
        if run is not None and e.code == 2:
            _print_hint(run, e)
        code = e.code
    if dry_run_kind:
        terminal.error(f"Unable to generate {dry_run_kind} from command")
        return code or 1
    return code


def _print_hint(run: Invocation, failure: CommandError) -> None:
    """Print a hint about what to do after ``failure``, if there is one."""
    from . import terminal
    from .hints import unseal_hint

    if hint := unseal_hint(run, failure) or run.hint:
        terminal.warn(f"\n{hint}")
