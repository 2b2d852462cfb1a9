"""Formats YAML as the Vault CLI does. This is a separate module because the YAML library is slow to import."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import base64
import re
from typing import Any

import yaml
from yaml import CSafeDumper

# Words and numbers that some YAML readers do not parse as strings.
_AMBIGUOUS = re.compile(
    r"(?i:y|n)|[0-9]+(:[0-5]?[0-9])+(\.[0-9]*)?|[-+]?0o[0-7]+"
    r"|[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?"
)
_EXPONENT_THRESHOLD = 1e21  # from this value on, integers are written with an exponent, as in Go
_BINARY_TAG = "tag:yaml.org,2002:binary"
_BINARY_LINE_LENGTH = 70  # as in Go's YAML library
_UNLIMITED_WIDTH = 2**31 - 1
_SURROGATE = re.compile(r"[\ud800-\udfff]")


class _Dumper(CSafeDumper):  # Go's YAML library is also a port of libyaml
    def ignore_aliases(self, data: Any) -> bool:
        return True


def _represent_string(dumper: _Dumper, value: str) -> Any:
    """Represent a string as a literal block if it has several lines, and in double quotes if it is ambiguous."""
    value = _SURROGATE.sub("\ufffd", value)  # YAML cannot represent them, and the Vault CLI replaces them too
    if "\n" in value and "\x85" not in value:
        return dumper.represent_scalar("tag:yaml.org,2002:str", value, style="|")
    resolved: str = dumper.resolve(yaml.ScalarNode, value, (True, False))
    # U+0085 is a line break in YAML.
    ambiguous = resolved != "tag:yaml.org,2002:str" or _AMBIGUOUS.fullmatch(value) or "\x85" in value
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style='"' if ambiguous else None)


def _represent_decimal(dumper: _Dumper, value: float) -> Any:
    """Represent a float as Go does: as an integer if it is whole and small enough."""
    if value.is_integer() and abs(value) < _EXPONENT_THRESHOLD:
        return dumper.represent_int(int(value))
    text = repr(float(value))
    if "." not in text:  # YAML 1.1 parses 1e-05 as a string, and 1.0e-05 as a number
        text = text.replace("e", ".0e").replace("inf", ".inf")
    return dumper.represent_scalar("tag:yaml.org,2002:float", text)


def _represent_binary(dumper: _Dumper, data: bytes) -> Any:
    """Represent bytes as a base64 ``!!binary`` scalar. Long values are wrapped in a literal block."""
    encoded = base64.b64encode(data).decode()
    if len(encoded) < _BINARY_LINE_LENGTH:
        return dumper.represent_scalar(_BINARY_TAG, encoded)
    lines = (encoded[start : start + _BINARY_LINE_LENGTH] for start in range(0, len(encoded), _BINARY_LINE_LENGTH))
    return dumper.represent_scalar(_BINARY_TAG, "\n".join(lines) + "\n", style="|")


_Dumper.add_representer(bytes, _represent_binary)
_Dumper.add_representer(str, _represent_string)
_Dumper.add_multi_representer(float, _represent_decimal)  # only subclasses of float, which means values.Decimal


def natural_sort_key(key: str) -> list[tuple[int, int | str]]:
    """Return a natural sort key, which orders ``s2`` before ``s10``."""
    parts = re.split(r"([0-9]+)", key)
    return [(0, int(part)) if "0" <= part[0] <= "9" else (1, part) for part in parts if part]


def dump(value: Any) -> str:
    """Encode ``value`` as YAML, with map keys in natural order and without a document end marker."""
    ordered = _sort_naturally(value)
    text = str(yaml.dump(ordered, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=_UNLIMITED_WIDTH))
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


def _sort_naturally(value: Any) -> Any:
    """Return a copy of ``value`` with the keys of all nested maps in natural order, in which numbers compare by value.
    Lists keep their order.
    """
    if isinstance(value, dict):
        return {key: _sort_naturally(value[key]) for key in sorted(value, key=natural_sort_key)}
    return [_sort_naturally(item) for item in value] if isinstance(value, list | tuple) else value
