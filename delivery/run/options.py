"""The command line that ``caveau run`` and ``caveau exec`` have in common."""

from __future__ import annotations

from ...cli.errors import CommandError
from ...cli.flags import Flag, Flags
from ...cli.global_flags import HTTP
from ...common.logs import log_levels, logs

NO_OFFLINE_COPY = Flag(
    "no-offline-copy", "bool", "As a machine, neither keep nor use an encrypted copy of the KV secrets."
)
LOG_LEVEL = Flag(
    "log-level", "string", "Log level: trace, debug, info, warn or error. The default is warn.", default="warn"
)


def program_words(arguments: list[str], example: str) -> tuple[str, ...]:
    if words := tuple(arguments[1:] if arguments[:1] == ["--"] else arguments):
        return words
    raise CommandError(f"No command specified. Add it after --, for example: {example}", 1)


def start_logging(flags: Flags) -> None:
    try:
        logs.configure(level=log_levels.LEVEL_NAMES[log_levels.parse(flags.get_string("log-level"))])
    except ValueError as error:
        raise CommandError(str(error), 1) from None


def reject_connection_flags(flags: Flags, advice: str = "") -> None:
    if ignored := [flag.name for flag in HTTP if flags.is_set(flag.name)]:
        message = f"A machine connects as it did when it joined, so -{ignored[0]} cannot be used. {advice}"
        raise CommandError(message.rstrip(), 1)
