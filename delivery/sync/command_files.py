"""The files that a project's commands read, as far as their words show."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import pairwise, takewhile
from pathlib import Path
from typing import NamedTuple

from ...cli import dotenv
from .project import Project
from .trust import require_trusted

_SCRIPT_SUFFIXES = (".sh", ".py")
_COPYING_PROGRAMS = ("cp", "install", "mv")
_FILE_PROGRAMS = (*_COPYING_PROGRAMS, "chgrp", "chmod", "chown", "mkdir", "rm", "touch")
_FILE_OPERATION = re.compile(
    rf"(^|(?<!\\)[;&|\n])[ \t]*((?:{'|'.join(_FILE_PROGRAMS)})[ \t][\w./:+= \t-]*)(?=$|[;&|\n])"
)
_COMPOSE_PROGRAM = re.compile(r"(.*[/=])?((docker|podman)[-_ ])?compose")
_COMPOSE_SWITCHES = ("--all-resources", "--compatibility", "--dry-run", "--no-ansi", "--verbose")  # take no value
_COMPOSE_OPTIONS = (
    "-f", "-p", "--ansi", "--env-file", "--file", "--parallel", "--profile", "--progress", "--project-directory",
    "--project-name",
)  # fmt: skip


class ComposeInputs(NamedTuple):
    """The paths are absolute."""

    directory: Path
    files: list[Path]
    env_files: list[Path]


def compose_files(directory: Path) -> list[Path]:
    """Return the files that Compose reads by default."""
    stems = "compose", "docker-compose", "compose.override", "docker-compose.override"
    return [path for stem in stems for suffix in ("yaml", "yml") if (path := directory / f"{stem}.{suffix}").exists()]


def compose_inputs(directory: Path, words: Sequence[str], environment: Mapping[str, str]) -> ComposeInputs:
    def option(flag: str) -> list[Path]:
        return [directory / value for value in re.findall(f"\0(?:{flag})[=\0]?([^\0]+)", "\0".join(words))]

    files, env_files, homes = option("-f|--file"), option("--env-file"), option("--project-directory")
    start, variables = homes[-1] if homes else directory, dict[str, str]()
    for path in filter(os.path.isfile, env_files or [start / ".env"]):
        with suppress(OSError, ValueError):
            variables |= dotenv.parse(path.read_text("utf-8"), skip_unresolved=True)
    files = (
        files
        or [directory / name for name in {**variables, **environment}.get("COMPOSE_FILE", "").split(":") if name]
        or next(filter(None, map(compose_files, (start, *start.parents))), [])
    )
    home = files[0].parent if files and not homes else start
    return ComposeInputs(home, files, env_files or [home / ".env"])


def uses_compose(project: Project) -> bool:
    return bool(project.compose or _compose_calls(project.command))


def require_trusted_commands(project: Project) -> None:
    """Check the Compose files, and the project's files that the commands name. Raises ProjectError or OSError."""
    directory, command = project.directory, _without_file_operations(project.command)
    words = _words_to_run(command)
    # A shell's command line also names logs and PID files, which a container's user may own.
    scripts = [word for word in words if word.endswith(_SCRIPT_SUFFIXES) or os.access(directory / word, os.X_OK)]
    paths = {directory / word for word in (*project.compose[:1], *command, *scripts)}
    paths = {path for path in paths if path.is_relative_to(directory)}
    paths -= {directory / file.path for file in project.files}
    for call in [project.compose] if project.compose else _compose_calls(project.command):
        inputs = compose_inputs(directory, call, os.environ)
        if not project.compose:  # A -f after any other word may be the next command's.
            options = [call[0], *(word for _, word in takewhile(_is_option, pairwise(call)))]
            paths.update(compose_inputs(directory, options, os.environ).files)
        paths.update(inputs.files, inputs.env_files, (directory / word for word in (".env", *project.compose[1:])))
    require_trusted(*filter(os.path.isfile, sorted(paths)))


def _without_file_operations(command: Sequence[str]) -> list[str]:
    """Omit the files that programs such as ``touch`` only write. In a shell's line, only plain words are recognized."""
    if command and command[0] in _FILE_PROGRAMS:
        return _without_targets(command)
    return [
        _FILE_OPERATION.sub(lambda match: match[1] + " ".join(_without_targets(match[2].split())), argument)
        for argument in command
    ]


def _without_targets(words: Sequence[str]) -> list[str]:
    """The source of a copy stays, because the copy may be run. With ``-t``, the last word is a source too."""
    if words[0] not in _COPYING_PROGRAMS:
        return [words[0]]
    has_target_option = any(re.match(r"-\w*t|--t", word) for word in words)
    return list(words if has_target_option else words[:-1])


def _compose_calls(command: Sequence[str]) -> list[list[str]]:
    """Return each call up to its subcommand, after which ``-f`` has other meanings, as in ``rm -f``."""
    words = [word for word in _shell_words(command) if word not in _COMPOSE_SWITCHES]
    return [
        [word for _, word in takewhile(_precedes_subcommand, pairwise(["-", *words[start:]]))]
        for start, program in enumerate(words)
        if _COMPOSE_PROGRAM.fullmatch(program)
    ]


def _precedes_subcommand(pair: tuple[str, str]) -> bool:
    before, word = pair
    return not word.isalpha() or (before.startswith("-") and "=" not in before)


def _is_option(pair: tuple[str, str]) -> bool:
    before, word = pair
    return word.startswith("-") or before in _COMPOSE_OPTIONS


def _words_to_run(command: Sequence[str]) -> list[str]:
    """Omit the files that receive output, which ``chmod -R 777`` makes look like scripts."""
    return [word for before, word in pairwise(["", *_shell_words(command)]) if before not in (">", ">>", "&>", "&>>")]


def _shell_words(command: Sequence[str]) -> list[str]:
    words: list[str] = []
    for argument in command:
        # Unlike a shell, shlex keeps an escaped line break, and starts a comment within a word, as in a URL.
        # NUL stands in for such a "#", because a backslash would remain between quotes.
        text = re.sub(r"(?<=[^\s;&|(])#", "\0", argument.replace("\\\n", ""))
        lexer = shlex.shlex(text, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        with suppress(ValueError):  # With an open quote, it is not meant for a shell.
            words.extend(word.replace("\0", "#") for word in lexer)
    return words
