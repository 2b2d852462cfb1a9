"""Reads YAML with PyYAML, but gives scalars the types that they have in Vault Agent.

PyYAML follows YAML 1.1, in which ``12:30`` is the base-60 number 750, ``1e3`` is a string and ``2024-01-02`` is a
date. Go's library has no base 60, reads numbers like Go literals, and leaves dates as strings. Map keys always remain
strings here, so that templates can use them as field names.
"""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import contextlib
import math
import re
from typing import Any

import yaml

from ...framework.formats import yamltext
from .go_strings import from_bytes, replace_invalid

_TAG_PREFIX = "tag:yaml.org,2002:"
_PLAIN_SCALAR_TAG = "!plain"  # marks scalars without quotes or a tag, whose type depends on their text
_KEYWORDS: dict[str, bool | float | None] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
    **dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), math.inf),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), -math.inf),
}
_INTEGER = re.compile(r"[-+]?(?:(?P<octal>0[0-7]*)|0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+|[1-9][0-9]{0,19})")
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_INTEGER_RANGE = range(-(1 << 63), 1 << 64)  # int64 and uint64


def load_yaml(text: str) -> Any:
    """Return the value of the first document in ``text``. Raises ValueError."""
    try:
        yamltext.check(text, first=True, loader=yaml.SafeLoader)
        loader = _Loader(text)
        try:
            return loader.get_data()
        finally:
            loader.dispose()
    except (yaml.YAMLError, RecursionError):
        raise ValueError("invalid YAML") from None


def _resolve_scalar(text: str) -> Any:
    """Return the boolean, null or number that a plain scalar spells, or else the text itself."""
    if text in _KEYWORDS:
        return _KEYWORDS[text]
    digits = text.replace("_", "")
    if text[0] == "_":
        return text
    if (match := _INTEGER.fullmatch(digits)) and (integer := int(digits, 8 if match["octal"] else 0)) in _INTEGER_RANGE:
        return integer
    # What is not a valid integer may still be a float, such as `08` or a number beyond 64 bits. Underscores are
    # ignored anywhere, except that after a leading dot they must stand between digits, which float() checks.
    if _FLOAT.fullmatch(digits):
        with contextlib.suppress(ValueError):
            if math.isfinite(number := float(text if text[0] == "." else digits)):
                return number
    return text


class _Loader(yaml.SafeLoader):
    """A safe loader that creates only maps, lists, strings, numbers, booleans and null."""

    def resolve(self, kind: Any, value: Any, implicit: Any) -> Any:
        """Return the tag of a node that has none. ``implicit[0]`` is true for a scalar without quotes."""
        if kind is yaml.ScalarNode and implicit[0]:
            return f"{_TAG_PREFIX}merge" if value == "<<" else _PLAIN_SCALAR_TAG
        return super().resolve(kind, value, implicit)

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        """Build a dict from a YAML mapping, applying merge keys and keeping every key as a string. Raises ValueError if
        a key is not a scalar.
        """
        self.flatten_mapping(node)  # applies `<<`
        if not all(isinstance(key, yaml.ScalarNode) for key, _ in node.value):
            raise ValueError("a map key is not a scalar")
        return {replace_invalid(key.value): self.construct_object(value, deep) for key, value in node.value}

    def construct_value(self, node: yaml.Node) -> Any:
        """Convert any node. Tags on collections, and unknown tags on scalars, are ignored."""
        if isinstance(node, yaml.MappingNode):
            return self.construct_mapping(node)
        if isinstance(node, yaml.SequenceNode):
            return self.construct_sequence(node)
        assert isinstance(node, yaml.ScalarNode)
        type_name = node.tag.removeprefix(_TAG_PREFIX)
        if type_name == "binary":
            return from_bytes(self.construct_yaml_binary(node))
        if type_name not in (_PLAIN_SCALAR_TAG, "bool", "float", "int", "null"):
            return replace_invalid(node.value)
        value = _resolve_scalar(node.value)
        if type_name == "float" and type(value) is int:
            return float(value)
        if type_name not in (_PLAIN_SCALAR_TAG, "null" if value is None else type(value).__name__):
            raise ValueError("a scalar does not match its tag")
        return value


_Loader.yaml_constructors = {None: _Loader.construct_value}  # None stands for every tag
