"""Parses the values of directives. Like Vault, it accepts several types for a value, but it reports every mistake.

A ``Kind`` converts a value from the file (see ``hcl.Value``) to a Python value, or raises ValueError. Its ``merge``
combines the values of two files. By default the last one is used.
"""

import ipaddress
import operator
import re
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

import orjson

from ...common.formats.hcl import Block, Octal, Value
from ...common.records import record_class
from ...framework.wire import INT, parse_bool, parse_duration, type_name

type Network = ipaddress.IPv4Network | ipaddress.IPv6Network
CERT_DECODER_NAMES = ("URL", "BASE64", "PEM", "DER", "RFC9440", "ENVOY")
type Headers = Mapping[str, Mapping[str, str]]
DEFAULT_PORT = 8200
_ADDRESS_PATTERN = re.compile(r"(?:\[(?P<six>[^\[\]]*)\]|(?P<host>[^\[\]:]*))(?::(?P<port>\d{1,5}))?")


@record_class(frozen=True, slots=True)
class Kind:
    """The type of a directive: how its value is parsed, and how the values of two files are merged."""

    parse: Callable[[Value], Any]
    merge: Callable[[Any, Any], Any] = lambda first, second: second


def kind_name(raw: Value) -> str:
    """Return the name of a value's type, for error messages."""
    return "a block" if isinstance(raw, Block) else type_name(raw)


def _text(raw: Value) -> str:
    """Return a string or a number as a string. Raises ValueError for any other type."""
    if isinstance(raw, str):
        return raw
    if isinstance(raw, int | float) and not isinstance(raw, bool):
        return str(raw)
    raise ValueError(f"expected a string, got {kind_name(raw)}")


def _address(raw: Value) -> str:
    """Parse an address, and render any go-sockaddr template in it."""
    text = _text(raw)
    if "{{" in text:
        from .templates import render  # few configurations need it

        text = render(text)
    return text.strip()


def _flag(raw: Value) -> bool:
    """Parse a directive's value as a boolean. Raises ValueError if it is not one."""
    if isinstance(raw, list | Block) or raw is None:
        raise ValueError(f"expected true or false, got {kind_name(raw)}")
    return parse_bool(raw)


def _seconds(raw: Value) -> float:
    """Parse a duration, such as ``90s``, into seconds. Raises ValueError if it is invalid or negative."""
    seconds = parse_duration(raw)
    if seconds < 0:
        raise ValueError("a duration cannot be negative")
    return seconds


def _period(raw: Value) -> str:
    """Validate a duration or ``none``, and return it as text."""
    text = _text(raw)
    if text not in ("", "none"):
        _seconds(text)
    return text


def _collector(raw: Value) -> str:
    text = _text(raw)
    if text and not re.match(r"https?://[^/]", text):
        raise ValueError("expected the URL of a collector, such as http://127.0.0.1:4318")
    return text


def _secret_url(raw: Value) -> str:
    """Parse an HTTP URL, which an error must not quote."""
    text = _text(raw).strip()
    if text and not re.fullmatch(r"https?://[!-.0-?A-~]+(/[!-~]*)?", text):
        raise ValueError("expected an http:// or https:// URL without spaces or a user name")
    return text


def _texts(raw: Value) -> tuple[str, ...]:
    """Parse a list of strings, or a single string that may contain commas."""
    return tuple(text for item in (raw if isinstance(raw, list) else [raw]) if (text := _text(item).strip()))


def _integer(raw: Value) -> int:
    """Parse a number or numeric string as an integer. Raises ValueError for a boolean or a block."""
    if isinstance(raw, bool | Block):
        raise ValueError(f"expected an integer, got {kind_name(raw)}")
    return int(INT.parse(raw))


def _natural(raw: Value) -> int:
    """Parse a non-negative integer. Raises ValueError if it is negative."""
    number = _integer(raw)
    if number < 0:
        raise ValueError("cannot be negative")
    return number


def _strings(raw: Value) -> tuple[str, ...]:
    """Parse a list of strings or a comma-separated string, without empty items."""
    items = [_text(item) for item in raw] if isinstance(raw, list) else _text(raw).split(",")
    return tuple(stripped for item in items if (stripped := item.strip()))


_WITH_PORT = re.compile(r"(?:(?P<four>[\d.]+)|\[(?P<six>[^\]]+)\]):\d+")


def _networks(raw: Value) -> tuple[Network, ...]:
    """Parse addresses and CIDR ranges. As in Vault, an address may have a port, which is ignored."""
    try:
        return tuple(ipaddress.ip_network(_without_port(text), strict=False) for text in _strings(raw))
    except ValueError as error:
        raise ValueError(f"{error}: expected IP addresses or CIDR ranges, such as 10.0.0.0/8") from None


_TLS_VERSION = re.compile(r"(?:tls)?v?1[._]?([0-3])")


def _without_port(text: str) -> str:
    """Strip the port from an IPv4 or bracketed IPv6 address. Any other text is returned unchanged."""
    address = _WITH_PORT.fullmatch(text)
    return text if address is None else address["four"] or address["six"]


def _tls_version(raw: Value) -> str:
    """Parse a version such as tls12 or TLSv1.2. The result is in the first form; an empty one means the default."""
    text = _text(raw).strip().lower()
    version = _TLS_VERSION.fullmatch(text)
    if text and version is None:
        raise ValueError("must be tls12 or tls13")
    return f"tls1{version[1]}" if version else ""


_SIZE = re.compile(r"(\d+)\s*([kmg]?)(i?)b?", re.IGNORECASE | re.ASCII)


def _bytes(raw: Value) -> int:
    """Parse a number of bytes, or a size such as 32MiB (1024 * 1024 bytes each) or 32MB (1000 * 1000)."""
    size = _SIZE.fullmatch(raw.strip()) if isinstance(raw, str) else None
    if size is None or not size[2]:
        return _integer(raw)
    unit: int = (1024 if size[3] else 1000) ** " kmg".index(size[2].lower())
    return int(size[1]) * unit


def _cert_decoders(raw: Value) -> tuple[str, ...]:
    """Parse the names of the decoders for a forwarded client certificate header, in upper case. Raises ValueError for
    an unknown name.
    """
    names = tuple(name.upper() for name in _strings(raw))
    if unknown := [name for name in names if name not in CERT_DECODER_NAMES]:
        raise ValueError(f"{unknown[0][:32]!r} is not one of {', '.join(CERT_DECODER_NAMES)}")
    return names


def _octal(raw: Value) -> int:
    """Parse an octal file mode, such as ``"0600"``. Raises ValueError if it is not one."""
    text = f"{raw:o}" if isinstance(raw, Octal) else _text(raw)
    if not re.fullmatch(r"0?o?[0-7]{1,4}", text):
        raise ValueError('expected an octal file mode, such as "0600"')
    return int(text.lstrip("0o") or "0", 8)


def choice(*allowed: str, **same_as: str) -> Kind:
    """Return a kind that accepts one of the ``allowed`` values, in any letter case. ``same_as`` maps other spellings to
    them.
    """

    def parse(raw: Value) -> str:
        text = _text(raw).strip().lower()
        text = same_as.get(text, text)
        if text not in allowed:
            raise ValueError(f"must be one of {', '.join(filter(None, allowed))}; got {text[:64]!r}")
        return text

    return Kind(parse)


def to_plain(value: Any) -> Any:
    """Convert a parsed value to the types of JSON. Repeated blocks become a list, as in HCL 1."""
    if isinstance(value, list):
        return [to_plain(item) for item in value]
    if not isinstance(value, Block):
        return value
    result: dict[str, Any] = {}
    for item in value.items:
        new = to_plain(item.value)
        for label in reversed(item.labels):
            new = {label: new}
        if isinstance(new, dict) and item.key in result:
            seen = result[item.key]
            new = [*seen, new] if isinstance(seen, list) else [seen, new]
        result[item.key] = new
    return result


def _options(raw: Value) -> Mapping[str, str]:
    """Parse the options of a plugin. Values that are not strings are encoded as JSON, and nested blocks always as a
    list of objects.
    """
    if not isinstance(raw, Block):
        raise ValueError(f"expected a block, got {kind_name(raw)}")
    values = {key: [value] if isinstance(value, dict) else value for key, value in to_plain(raw).items()}
    return MappingProxyType({k: v if isinstance(v, str) else orjson.dumps(v).decode() for k, v in values.items()})


_STATUS = re.compile(r"default|[1-5]xx|[1-5][0-9][0-9]")
_HEADER = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")


def _response_headers(raw: Value) -> Headers:
    """Parse ``{"default" | "2xx" | "204": {"Name": "value" or ["value", ...]}}``. Several values are joined by
    ``; ``."""
    table = to_plain(raw)
    if isinstance(table, list) and len(table) == 1:
        table = table[0]
    if not isinstance(table, dict):
        raise ValueError(f"expected a block, got {kind_name(raw)}")
    result: dict[str, Mapping[str, str]] = {}
    for status, headers in table.items():
        if not _STATUS.fullmatch(status):
            raise ValueError(
                f'{status[:32]!r} is not an HTTP status: use "default", a class such as "2xx" or a code such as "204"'
            )
        if isinstance(headers, list) and len(headers) == 1:
            headers = headers[0]
        if not isinstance(headers, dict):
            raise ValueError(f"{status!r} must be a map of header names to values")
        result[status] = MappingProxyType({_header_name(name): _header_value(v) for name, v in headers.items()})
    return MappingProxyType(result)


def _header_name(name: str) -> str:
    """Return ``name`` unchanged. Raises ValueError if it is not a valid HTTP header name."""
    if not _HEADER.fullmatch(name):
        raise ValueError(f"{name[:64]!r} is not a valid HTTP header name")
    return name


def _header_value(raw: Any) -> str:
    """Convert a value, or a list of values joined with semicolons, to an HTTP header value. Raises ValueError if it
    contains control characters.
    """
    value = "; ".join(_text(item) for item in (raw if isinstance(raw, list) else [raw]))
    if re.search(r"[\x00-\x08\x0a-\x1f\x7f]", value):
        raise ValueError("a header value cannot contain control characters")
    return value


TEXT = Kind(_text)
ADDRESS = Kind(_address)  # or a URL; either may have templates
FLAG = Kind(_flag)
ANY_FLAG = Kind(_flag, operator.or_)  # true if any file sets it
SECONDS = Kind(_seconds)
MAX_SECONDS = Kind(_seconds, max)
PERIOD = Kind(_period)  # kept as text: a duration, or "none"
COLLECTOR = Kind(_collector)
INTEGER = Kind(_integer)
BYTES = Kind(_bytes)
POSITIVE_BYTES = Kind(lambda raw: _natural(_bytes(raw)))
NATURAL = Kind(_natural)
STRINGS = Kind(_strings)
TEXTS = Kind(_texts)
SECRET_URL = Kind(_secret_url)
NETWORKS = Kind(_networks)
TLS_VERSION = Kind(_tls_version)
CERT_DECODERS = Kind(_cert_decoders)
OCTAL = Kind(_octal)
OPTIONS = Kind(_options)
RESPONSE_HEADERS = Kind(_response_headers)
LOG_LEVEL = choice("", "trace", "debug", "info", "warn", "error", notice="info", warning="warn", err="error")
LOG_FORMAT = choice("standard", "json", **{"": "standard"})


def split_address(text: str) -> tuple[str, int]:
    """Return host and port. The host ``""`` means every address, IPv4 and IPv6. Raises ValueError."""
    form = _ADDRESS_PATTERN.fullmatch(text)
    if form is None:
        raise ValueError(f"{text[:64]!r} is not a valid address: use HOST:PORT, or [ADDRESS]:PORT for IPv6")
    port = int(form["port"] or DEFAULT_PORT)
    if port > 65535:
        raise ValueError(f"port {port} is out of range")
    return form["six"] or form["host"] or "", port


def join_address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
