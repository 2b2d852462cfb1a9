"""The flags with which ``caveau run`` and ``exec`` select secrets and fields."""

from __future__ import annotations

import os

from ...cli.errors import CommandError
from ...cli.flags import Flag, Flags
from ..fields import VARIABLE_NAME
from ..reading import canonical_path

FILE_SUFFIX = "_FILE"  # appended to the name of a variable that holds a file path
SELECTION_FLAGS = (
    Flag("secret", "strings", "Path of a secret whose fields become environment variables. May be repeated."),
    Flag("env", "key=value", "A variable and its source, as NAME=PATH#FIELD. May be repeated."),
    Flag("allow", "strings", "Names of fields to set although they would be skipped, separated by commas."),
)


class Selection:
    """The secrets that the flags select. Raises CommandError if a flag is malformed."""

    def __init__(self, flags: Flags, *, is_machine: bool) -> None:
        self.is_machine = is_machine
        self.suffix = FILE_SUFFIX if flags.get_bool("files") else ""
        self.secrets = [canonical_path(path) for path in flags.get_strings("secret")]
        self.chosen: dict[str, tuple[str, str]] = {}  # the path and field of each -env
        for name, source in flags.get_pairs("env").items():
            path, _, field = source.rpartition("#")
            if not path or not field or not VARIABLE_NAME.fullmatch(name):
                raise CommandError(f"-env={name}={source}: write -env=NAME=PATH#FIELD", 1)
            self.chosen[name] = canonical_path(path), field
        self.env_files: dict[str, list[str]] = {}
        """The secrets of each file. An empty path stands for those of the environment."""
        for text in flags.get_strings("env-file"):
            file, sign, path = text.partition("=")
            if not file or (sign and not canonical_path(path)):
                raise CommandError(f"-env-file={text}: write -env-file=FILE or -env-file=FILE=PATH", 1)
            self.env_files.setdefault(os.path.abspath(file), []).append(canonical_path(path))
        of_files = (path for paths in self.env_files.values() for path in paths if path)
        self.paths = list(dict.fromkeys([*self.secrets, *(path for path, _ in self.chosen.values()), *of_files]))
        if not self.paths:
            raise CommandError("No secrets specified. Use -secret=PATH or -env=NAME=PATH#FIELD.", 1)
        self.allowed = {name for names in flags.get_strings("allow") for name in names.split(",")}
