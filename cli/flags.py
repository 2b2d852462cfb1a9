"""Parses command-line flags like Go's ``flag`` package.

``-name value``, ``-name=value`` and ``--name`` set the same flag. A boolean flag takes a value only after ``=``.
Parsing stops at ``--`` and at the first argument that is not a flag.
"""

from __future__ import annotations

from typing import NamedTuple

from ..common import durations
from ..common.booleans import parse_bool
from . import environment

Value = str | int | bool | list[str] | dict[str, str] | None


class UsageError(Exception):
    """The command line is invalid. The message is for the user."""


class Flag(NamedTuple):
    """A flag. ``type`` is ``string``, ``bool``, ``*bool`` (can be unset), ``int``, ``uint``, ``duration``
    (nanoseconds), ``key=value`` or ``strings``. The last two can be repeated. In the environment, commas separate
    ``strings``."""

    name: str
    type: str
    help: str
    default: Value = None
    env: str = ""
    aliases: tuple[str, ...] = ()
    placeholder: str = ""
    hidden: bool = False  # not on the help page, because it has no effect
    sensitive: bool = False  # a switch to which users may pass a secret by mistake, which an error must not repeat

    @property
    def display_type(self) -> str:
        """The type as shown on the help page; ``""`` for a switch."""
        if self.placeholder:
            return self.placeholder
        return {"bool": "", "strings": "string"}.get(self.type, self.type)

    def default_value(self) -> Value:
        """Return the value for a flag that is not on the command line: from the environment, or else the default.

        Raises UsageError if the environment variable is invalid.
        """
        if self.env and (text := environment.lookup(self.env)):
            try:
                return [item.strip() for item in text.split(",")] if self.type == "strings" else self.parse(text, None)
            except ValueError as e:
                raise UsageError(f"failed to read environment: {environment.variable_name(self.env)}: {e}") from e
        if self.default is not None:
            return self.default
        empty: dict[str, Value] = {"string": "", "bool": False, "int": 0, "uint": 0, "duration": 0}
        if self.type == "strings":
            return []
        return {} if self.type == "key=value" else empty.get(self.type)

    def parse(self, text: str, previous: Value) -> Value:
        """Parse ``text`` as this flag's type. A repeatable flag adds it to ``previous``. Raises ValueError if
        invalid.
        """
        match self.type:
            case "bool" | "*bool":
                return parse_bool(text)
            case "int" | "uint":
                return _parse_integer(text, signed=self.type == "int")
            case "duration":
                return _parse_duration("-1s" if text == "system" else text)  # resets a TTL to the server's default
            case "strings":
                return [*(previous if isinstance(previous, list) else []), text.strip()]
            case "key=value":
                key, sign, value = text.partition("=")
                if not sign:
                    raise ValueError(f'missing = in KV pair: "{text}"')
                return {**(previous if isinstance(previous, dict) else {}), key: value}
            case _:
                return text


class Flags:
    """The values of a command's flags."""

    def __init__(self, values: dict[str, Value], set_names: frozenset[str]) -> None:
        self._values = values
        self._set_names = set_names

    def is_set(self, name: str) -> bool:
        """Return whether the flag was set on the command line. A numeric flag with an empty value counts as unset."""
        return name in self._set_names

    def get_string(self, name: str) -> str:
        """Return the value of a string flag, or "" if it has none."""
        value = self._values.get(name, "")
        return value if isinstance(value, str) else ""

    def get_bool(self, name: str) -> bool:
        """Return whether a boolean flag is true."""
        return self._values.get(name) is True

    def get_optional_bool(self, name: str) -> bool | None:
        """Return the value of a ``*bool`` flag, or None if it is unset."""
        value = self._values.get(name)
        return value if isinstance(value, bool) else None

    def get_int(self, name: str) -> int:
        """Return the value of an integer or duration flag (in nanoseconds), or 0 if it has none."""
        value = self._values.get(name, 0)
        return value if isinstance(value, int) else 0

    def get_strings(self, name: str) -> list[str]:
        """Return the values of a repeatable string flag."""
        value = self._values.get(name)
        return value if isinstance(value, list) else []

    def get_pairs(self, name: str) -> dict[str, str]:
        """Return the values of a repeatable ``key=value`` flag."""
        value = self._values.get(name)
        return value if isinstance(value, dict) else {}


def parse(declared: tuple[Flag, ...], argv: list[str], *, mixed: bool = False) -> tuple[Flags, list[str]]:
    """Parse ``argv`` up to the first argument that is not a flag or, with ``mixed``, to its end.

    An empty value, as from an unset shell variable, is 0 for a number. For a flag with an environment variable, it is
    ignored. Returns the values of all declared flags, and the remaining arguments. Raises UsageError.
    """
    by_name = {name: flag for flag in declared for name in (flag.name, *flag.aliases)}
    parsed: dict[str, Value] = {}
    set_names: set[str] = set()
    positional, rest = list[str](), list(argv)
    while rest and (mixed or not positional):
        argument = rest.pop(0)
        if argument == "-" or not argument.startswith("-"):
            positional.append(argument)
            continue
        if argument == "--":
            break
        name, has_value, text = argument.removeprefix("-").removeprefix("-").partition("=")
        if not name or name.startswith("-"):
            raise UsageError(f"bad flag syntax: {argument}")
        flag = by_name.get(name)
        if flag is None:
            from .spelling import suggest_name

            visible = [f"-{each.name}" for each in declared if not each.hidden]
            raise UsageError(f"flag provided but not defined: -{name}{suggest_name(f'-{name}', visible)}")
        is_boolean = flag.type in ("bool", "*bool")
        if not has_value:
            if is_boolean:
                text = "true"
            elif rest:
                text = rest.pop(0)
            else:
                raise UsageError(f"flag needs an argument: -{name}")
        is_numeric = flag.type in ("int", "uint", "duration")
        if not text and flag.env and not is_boolean and flag.env != "NAMESPACE":  # an empty namespace is the root
            continue
        if text or not is_numeric:
            set_names.add(flag.name)
        try:
            parsed[flag.name] = flag.parse(text, parsed.get(flag.name)) if text or not is_numeric else 0
        except ValueError as e:
            if flag.sensitive:
                raise UsageError(f"invalid boolean value for -{name}: use the flag without a value") from None
            if is_boolean:
                raise UsageError(f'invalid boolean value "{text}" for -{name}: {e}') from e
            raise UsageError(f'invalid value "{text}" for flag -{name}: {e}') from e
    values = {flag.name: parsed[flag.name] if flag.name in parsed else flag.default_value() for flag in declared}
    return Flags(values, frozenset(set_names)), positional + rest


def misplaced_flags(arguments: list[str]) -> list[str]:
    """Return the positional arguments that look like flags and were probably misplaced. Global flags are exempt."""
    global_names = ("output-curl-string", "output-policy", "format", "detailed")
    return [
        argument
        for argument in arguments
        if argument.startswith("-") and argument != "-" and argument.lstrip("-").partition("=")[0] not in global_names
    ]


def reject_late_flags(declared: tuple[Flag, ...], argv: list[str], arguments: list[str]) -> None:
    """Raise UsageError if a ``KEY=VALUE`` among the positional ``arguments`` of ``argv`` names a declared flag.

    The command would otherwise send it as data, and report success without the flag's effect.
    """
    if argv[: len(argv) - len(arguments)][-1:] == ["--"]:
        return
    names = {name for flag in declared for name in (flag.name, *flag.aliases)}
    for argument in arguments:
        key, sign, _ = argument.partition("=")
        if sign and key.startswith("-") and key.removeprefix("-").removeprefix("-") in names:
            raise UsageError(
                f"Nothing was changed. Put {key} before the arguments. "
                f'For a field named {key}, put "--" before the first argument.'
            )


def _parse_duration(text: str) -> int:
    """Return nanoseconds. Raises ValueError with the message of Vault's CLI."""
    try:
        return durations.parse_nanoseconds(text)
    except ValueError:
        raise ValueError(f'time: invalid duration "{text[:100]}"') from None


def _parse_integer(text: str, *, signed: bool) -> int:
    """Parse a 64-bit integer. Prefixes such as ``0x`` are allowed, and leading zeros are ignored."""
    parser = "ParseInt" if signed else "ParseUint"
    try:
        value = int(text if text == text.strip() else "", 10 if text.lstrip("+-").isdigit() else 0)
    except ValueError:
        raise ValueError(f'strconv.{parser}: parsing "{text}": invalid syntax') from None
    low, high = (-(2**63), 2**63) if signed else (0, 2**64)
    if not low <= value < high:
        problem = "invalid syntax" if not signed and value < 0 else "value out of range"
        raise ValueError(f'strconv.{parser}: parsing "{text}": {problem}')
    return value
