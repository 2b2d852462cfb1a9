"""Finds the user, the host and the port in the arguments for OpenSSH's ``ssh``."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

# Unlike getopt, this passes over the options that only a newer ssh or another -ssh-executable knows.
_OPTION_WITH_VALUE = re.compile(r"-\w*?([BDEFIJLOPQRSWbceilmopw])(.*)")
_SETTING = re.compile(r'\s*(\w+)[\s=]+"?([^\s"]+)"?\s*')
_SETTING_NAMES = {"l": "user", "p": "port"}


class Destination(NamedTuple):
    """Each field is empty unless the arguments set it."""

    user: str
    host: str
    port: str


def find_destination(arguments: Sequence[str]) -> Destination:
    settings: dict[str, str] = {}
    for name, value in _settings(iter(arguments)):
        settings[name] = settings.get(name) or value  # ssh uses the first value of each setting
    return Destination(*(settings.get(name, "") for name in Destination._fields))


def _settings(arguments: Iterator[str]) -> Iterator[tuple[str, str]]:
    """Yield names and values from the host and from the options on both sides of it, up to the remote command."""
    has_host = False
    for argument in arguments:
        if option := _OPTION_WITH_VALUE.fullmatch(argument):
            letter, value = option[1], option[2] or next(arguments, "")
            if letter in _SETTING_NAMES:
                yield _SETTING_NAMES[letter], value
            elif letter == "o" and (setting := _SETTING.fullmatch(value)):
                yield setting[1].lower(), setting[2]
        elif not argument.startswith("-"):
            if has_host:
                return
            has_host = True
            user, _, host = argument.rpartition("@")
            yield from (("user", user), ("host", host))
