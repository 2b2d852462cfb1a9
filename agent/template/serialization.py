"""consul-template's functions for base64, JSON, YAML and TOML."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable
from typing import Any

from ...cli import values as cli_values
from ...common.formats.gotemplate import TemplateError
from . import toml_writer
from .go_strings import from_bytes, is_valid_utf8, replace_invalid, to_bytes
from .values import FunctionTable, from_json, to_serializable


def base64_encode(text: str) -> str:
    return base64.b64encode(to_bytes(text)).decode()


def base64_url_encode(text: str) -> str:
    return base64.urlsafe_b64encode(to_bytes(text)).decode()


def base64_decode(encoded: str) -> str:
    return _decode_base64(base64.b64decode, r"[A-Za-z0-9+/]*={0,2}", encoded)


def base64_url_decode(encoded: str) -> str:
    return _decode_base64(base64.urlsafe_b64decode, r"[A-Za-z0-9+/_-]*={0,2}", encoded)


def _decode_base64(decode: Callable[[str], bytes], valid_pattern: str, encoded: str) -> str:
    """Decode base64 that may contain line breaks. Python would silently skip other characters, so they are rejected."""
    encoded = encoded.replace("\n", "").replace("\r", "")
    try:
        if re.fullmatch(valid_pattern, encoded):
            return from_bytes(decode(encoded))
    except ValueError:
        pass
    raise TemplateError("the value is not base64")


def parse_json(text: str) -> Any:
    """Decode JSON. As in Go, all numbers are floats. An empty string gives an empty map."""
    try:
        return from_json(json.loads(text, parse_int=float)) if text else {}
    except (json.JSONDecodeError, RecursionError):
        raise TemplateError("the value is not JSON") from None


def to_json(value: Any) -> str:
    """Encode a value as JSON on one line, with sorted keys and with ``<``, ``>`` and ``&`` escaped."""
    return _escape_invalid_bytes(cli_values.to_compact_json(to_serializable(value)))


def to_json_pretty(value: Any) -> str:
    return _escape_invalid_bytes(cli_values.to_json(cli_values.sort_keys(to_serializable(value))))


def to_unescaped_json(value: Any) -> str:
    return _unescape_html(to_json(value))


def to_unescaped_json_pretty(value: Any) -> str:
    return _unescape_html(to_json_pretty(value))


def _escape_invalid_bytes(json_text: str) -> str:
    """Write bytes that are not UTF-8 as the replacement character, like Go, because JSON cannot contain them."""
    return replace_invalid(json_text, "\\ufffd")


def _unescape_html(json_text: str) -> str:
    """Undo the escapes for ``<``, ``>`` and ``&``. An escaped backslash is skipped, because it starts no escape."""
    return re.sub(r"(\\\\)|\\u(003c|003e|0026)", lambda escape: escape[1] or chr(int(escape[2], 16)), json_text)


def parse_yaml(text: str) -> Any:
    """Decode the first YAML document in ``text``. An empty string gives an empty map."""
    from .yaml_loader import load_yaml  # importing PyYAML is slow, and few templates need it

    try:
        return load_yaml(text) if text else {}
    except ValueError:
        raise TemplateError("the value is not YAML") from None


def to_yaml(value: Any) -> str:
    """Encode a value as YAML. Strings that are not UTF-8 become ``!!binary``."""
    return cli_values.to_yaml(_binary_strings_to_bytes(to_serializable(value))).strip()


def _binary_strings_to_bytes(value: Any) -> Any:
    """Recursively convert strings that are not valid UTF-8 to bytes. In map keys, invalid characters are replaced
    instead.
    """
    if isinstance(value, dict):
        return {replace_invalid(key): _binary_strings_to_bytes(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_binary_strings_to_bytes(item) for item in value]
    return to_bytes(value) if isinstance(value, str) and not is_valid_utf8(value) else value


def to_toml(table: dict[str, Any]) -> str:
    return toml_writer.dumps(to_serializable(table)).strip()


FUNCTIONS: FunctionTable = {
    "base64Decode": base64_decode, "base64Encode": base64_encode,
    "base64URLDecode": base64_url_decode, "base64URLEncode": base64_url_encode,
    "parseJSON": parse_json, "toJSON": to_json, "toJSONPretty": to_json_pretty,
    "toUnescapedJSON": to_unescaped_json, "toUnescapedJSONPretty": to_unescaped_json_pretty,
    "parseYAML": parse_yaml, "toYAML": to_yaml, "toTOML": to_toml,
}  # fmt: skip
