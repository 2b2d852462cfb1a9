"""The systemd unit that ``caveau run -print-unit`` prints."""

from __future__ import annotations

import os
import pwd
import re
import shutil
import sys
from collections.abc import Iterator, Sequence

from ..cli.command import IS_CLIENT_FILE
from ..cli.errors import CommandError
from ..cli.flags import Flag, Flags
from ..cli.machines.credentials import DIRECTORY_VARIABLE, MachineCredential
from ..common.durations import format_go

_INHERITED_VARIABLES = ("PATH", "DOCKER_HOST", "DOCKER_CONTEXT")
_UNIT = """\
[Unit]
Description=%N, with secrets from Caveau
Wants=network-online.target
After=network-online.target docker.service
RequiresMountsFor={mounts}
StartLimitIntervalSec=0

[Service]
Type=notify
User={user}
WorkingDirectory={directory}
Environment={environment}
ExecStart={command}
KillMode=mixed
Restart=on-failure
RestartSec=15

[Install]
WantedBy=multi-user.target"""


def format_unit(credential: MachineCredential, declared: Sequence[Flag], flags: Flags, words: Sequence[str]) -> str:
    """Return a unit that runs the same command line, as this user and in this directory. Raises CommandError."""
    directory = os.getcwd()
    if not directory.isprintable() or directory.endswith((" ", "\\")):
        raise CommandError("systemd cannot use the name of this directory.", 1)
    if shutil.which(words[0]) is None:
        raise CommandError(f"{words[0]} was not found, or is not executable.", 1)
    watch = [] if flags.is_set("watch") or flags.get_string("signal") else ["-watch"]
    command = [*own_command(), "run", *_arguments(declared, flags), *watch, "--", *words]
    return _UNIT.format(
        user=pwd.getpwuid(os.geteuid()).pw_name,
        directory=directory.replace("%", "%%"),
        mounts=f"{quote(directory)} {quote(credential.directory)}",
        environment=format_environment(credential),
        command=format_command(command),
    )


def format_environment(credential: MachineCredential) -> str:
    """Return the value of ``Environment=`` with which a unit finds the same programs, Docker and credential."""
    variables = {name: os.environ[name] for name in _INHERITED_VARIABLES if name in os.environ}
    variables[DIRECTORY_VARIABLE] = os.path.dirname(credential.directory)
    return " ".join(quote(f"{name}={value}") for name, value in variables.items())


def format_command(words: Sequence[str]) -> str:
    """Return the value of ``ExecStart=``."""
    return " ".join(quote(word).replace("$", "$$") for word in words)


def own_command() -> list[str]:
    """Return the words that start this installation of ``caveau`` with this interpreter."""
    path = os.path.abspath(sys.argv[0])
    if path.endswith("__main__.py"):
        return [sys.executable, "-P", "-m", "caveau"]
    # The first line of the single-file client names python3, which may be too old on this host.
    return [path] if os.access(path, os.X_OK) and not IS_CLIENT_FILE else [sys.executable, path]


def _arguments(declared: Sequence[Flag], flags: Flags) -> Iterator[str]:
    for name, type_, *_ in declared:
        if name == "print-unit" or not flags.is_set(name):
            continue
        values = {
            "bool": [str(flags.get_bool(name)).lower()],
            "duration": [format_go(flags.get_int(name))],
            "key=value": ["=".join(pair) for pair in flags.get_pairs(name).items()],
            "string": [flags.get_string(name)],
            "strings": flags.get_strings(name),
        }
        yield from (f"-{name}={value}" for value in values[type_])


def quote(word: str) -> str:
    """Quote a word as systemd.syntax(7) describes, and escape the specifiers."""
    if re.fullmatch(r"[\w@+=:,./-]+", word, re.ASCII):
        return word
    escaped = re.sub(r'["\\]', r"\\\g<0>", word).replace("%", "%%")
    return '"' + re.sub(r"[\x00-\x1f\x7f]", lambda match: f"\\x{ord(match[0]):02x}", escaped) + '"'
