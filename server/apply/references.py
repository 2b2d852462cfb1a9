"""``${...}`` references: to a variable (``${domain}``) or to an object's field (``${sys/auth/userpass.accessor}``).

``$${`` is a literal ``${``, and ``${"$"}`` is a literal ``$``, which cannot otherwise precede a reference. If a string
consists of exactly one reference, the value keeps its type. An object's path may be quoted (see ``paths``).
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .entry import ConfigFilesError
from .paths import unquote

DOLLAR = '${"$"}'
_LITERALS = {"$${": "${", DOLLAR: "$"}
_REFERENCE = re.compile(r'\$\$\{|\$\{"\$"\}|\$\{([^{}]*)\}')


class Literal(str):
    """A string in which references are not expanded, such as the content of a file or a decrypted secret."""


def iter_strings(value: Any) -> Iterator[str]:
    """Yield all strings in ``value`` that may contain references."""
    if isinstance(value, Mapping | list):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from iter_strings(item)
    elif isinstance(value, str) and not isinstance(value, Literal):
        yield value


def map_strings(value: Any, change: Callable[[str], Any]) -> Any:
    if isinstance(value, Mapping):
        return {key: map_strings(item, change) for key, item in value.items()}
    if isinstance(value, list):
        return [map_strings(item, change) for item in value]
    return change(value) if isinstance(value, str) else value


def literal(value: Any) -> Any:
    """Return ``value`` with all its strings marked as ``Literal``, so that references are not expanded."""
    return map_strings(value, Literal)


def escape_references(value: Any) -> Any:
    """Escape ``value`` for a configuration file, so that nothing in it is read as a reference or an ``@file``."""
    return map_strings(value, lambda text: re.sub(r"^(?=\\*@)", r"\\", text.replace("${", "$${")))


def referenced_names(value: Any) -> Iterator[str]:
    """Return the names of the variables and object fields that ``value`` refers to."""
    matches = (match for text in iter_strings(value) for match in _REFERENCE.finditer(text))
    return (match[1].strip() for match in matches if match[1] is not None)


def referenced_objects(value: Any) -> set[str]:
    return {split(name)[0] for name in referenced_names(value) if is_object(name)}


def is_object(name: str) -> bool:
    """Return whether a reference names an object rather than a variable."""
    return "/" in name


def split(name: str) -> tuple[str, str]:
    """Split a reference to an object into its path and field. Raises ConfigFilesError if it has no field."""
    path, dot, field = name.rpartition(".")
    if not dot or "/" in field or not field:
        raise ConfigFilesError(f"${{{name}}} is missing a field name, as in ${{{name}.id}}")
    return unquote(path) or path.strip("/"), field


def expand_references(value: Any, lookup: Callable[[str], Any]) -> Any:

    def expand(text: str) -> Any:
        if isinstance(text, Literal):
            return text
        whole = _REFERENCE.fullmatch(text)
        if whole and whole[1] is not None:
            return lookup(whole[1].strip())
        return _REFERENCE.sub(interpolate, text)

    def interpolate(part: re.Match[str]) -> str:
        return _LITERALS[part[0]] if part[1] is None else _format_scalar(part[1], lookup(part[1].strip()))

    return map_strings(value, expand)


def _format_scalar(name: str, value: Any) -> str:
    """Format a value for interpolation into a string. Raises ConfigFilesError if it is null, a list or a mapping."""
    if isinstance(value, dict | list) or value is None:
        raise ConfigFilesError(f"${{{name}}} is not a scalar value, so it cannot be interpolated into a string")
    return str(value).lower() if isinstance(value, bool) else str(value)
