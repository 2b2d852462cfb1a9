"""Structure-aware mutation of requests.

A seed is a tree of dictionaries, lists, scalars and `Encoded` layers, such as CBOR in base64 in JSON. A mutation
changes one node, and the layers around it are then encoded and signed, so the change reaches the innermost parser.
"""

import base64
import gzip
import json
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from random import Random
from typing import Any

import cbor2

Path = tuple[Any, ...]
"""The keys and indexes that lead to a node. None leads into a layer."""


@dataclass(frozen=True)
class Encoded:
    """A layer of encoding. ``bombs`` are inputs in its format that are small, but can be expensive to parse."""

    inner: Any
    encode: Callable[[Any], bytes | str]
    bombs: Sequence[bytes] = ()
    mutate: Callable[[bytes, Random], bytes] | None = None


def render(node: Any) -> Any:
    """Encode all layers of a tree."""
    if isinstance(node, Encoded):
        return node.encode(render(node.inner))
    if isinstance(node, dict):
        return {key: render(value) for key, value in node.items()}
    return [render(item) for item in node] if isinstance(node, list) else node


def as_bytes(value: Any) -> bytes:
    return value if isinstance(value, bytes) else str(value).encode("utf-8", "surrogatepass")


def nodes(node: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield each node of a tree with its path."""
    yield path, node
    if isinstance(node, Encoded):
        yield from nodes(node.inner, (*path, None))
    elif isinstance(node, dict | list):
        for key, child in node.items() if isinstance(node, dict) else enumerate(node):
            yield from nodes(child, (*path, key))


def replaced(node: Any, path: Path, value: Any) -> Any:
    """Return a copy of a tree with ``value`` at ``path``."""
    if not path:
        return value
    if isinstance(node, Encoded):
        return replace(node, inner=replaced(node.inner, path[1:], value))
    copy = node.copy()
    copy[path[0]] = replaced(node[path[0]], path[1:], value)
    return copy


def mutated(node: Any, random: Random) -> Any:
    """Return a random replacement for a node."""
    roll = random.random()
    if isinstance(node, Encoded):
        encoded = render(node)
        if node.bombs and roll < 0.1:
            return random.choice(node.bombs)
        changed = (node.mutate if node.mutate and roll < 0.85 else mutate_bytes)(as_bytes(encoded), random)
        return changed if isinstance(encoded, bytes) else changed.decode("utf-8", "replace")
    if isinstance(node, bytes) and roll < 0.8:
        return mutate_bytes(node, random)
    if isinstance(node, str) and roll < 0.5:
        return mutate_bytes(as_bytes(node), random).decode("utf-8", "replace")
    if isinstance(node, dict) and node and roll < 0.6:
        key = random.choice(list(node))
        return {name: value for name, value in node.items() if name != key}
    if isinstance(node, list) and node and roll < 0.6:
        return render(node) * min(random.choice((2, 255, 5000)), 900_000 // len(str(render(node))) + 1)
    return random.choice(_ODD_VALUES)


_ODD_VALUES = (
    None, True, 0, -1, 255, 2**31, 2**63, -(2**63) - 1, 10**400, 1.5, 1e308, float("nan"), [], {}, [None], [[]], [{}],
    {"": None}, ["a"] * 5000, json.loads("[" * 200 + "]" * 200), b"", bytes(64), "", " ", "\0", "\ud800", "é",
    "İ" * 300, "\ufdfa" * 20_000, "a" + "\u0301\u0316" * 10_000, "\u0663", "../..", "%", "*", "{{", "\r\nX-Injected: 1",
    "9" * 5000, "1e999999999", "1s" * 20_000, "0001-01-01T00:00:00+23:59", "9999-12-31T23:59:60-23:59", "a." * 20_000,
    "xn--" + "a" * 5000, " " * 40_000 + "x", "a " * 200_000, "/" * 5000, "=" * 5000, "A" * 900_000,
)  # fmt: skip
_ODD_BYTES = (
    b"\0", b"\x7f", b"\x80", b"\xff", b"\xff" * 4, b"\x7f" + b"\xff" * 7, b"\r\n", b" ", b".", b",", b";", b":", b'"',
    b"\\", b"%", b"%00", b"%ff", b"-", b"/", b"=", b"[", b"9" * 20, b"9" * 5000, "é".encode(),
)  # fmt: skip


def mutate_bytes(data: bytes, random: Random) -> bytes:
    """Flip a bit, or cut, repeat, insert or overwrite some bytes."""
    start = random.randrange(len(data) + 1)
    end, odd = min(len(data), start + random.choice((1, 1, 2, 4, 16, 64))), random.choice(_ODD_BYTES)
    match random.randrange(7):
        case 0 | 1 if start < len(data):
            return data[:start] + bytes([data[start] ^ 1 << random.randrange(8)]) + data[start + 1 :]
        case 2:
            return data[:start] + random.choice((b"", data[end:]))
        case 3:
            return data[:start] + data[start:end] * random.choice((2, 100, 10_000)) + data[end:]
        case 4:
            return data[:start] + odd + data[start:]
    return data[:start] + odd + data[start + len(odd) :]


# Text encodings


def joined(*parts: Any, separator: bytes = b"") -> Encoded:
    return Encoded(
        list(parts), lambda value: separator.join(map(as_bytes, value if isinstance(value, list) else [value]))
    )


def b64(inner: Any) -> Encoded:
    return Encoded(inner, lambda value: base64.b64encode(as_bytes(value)).decode())


def b64url(inner: Any) -> Encoded:
    return Encoded(inner, lambda value: base64.urlsafe_b64encode(as_bytes(value)).rstrip(b"=").decode())


JSON_BOMBS = (b'{"a":' + b"[" * 5000 + b"]" * 5000 + b"}", b'{"a":' + b"9" * 10_000 + b',"b":1e999999999}')


def as_json(inner: Any, bombs: Sequence[bytes] = JSON_BOMBS) -> Encoded:
    return Encoded(inner, lambda value: json.dumps(value, default=lambda raw: raw.decode("latin-1")).encode(), bombs)


@cache
def gzip_bomb() -> bytes:
    return gzip.compress(bytes(16 << 20), mtime=0) * 32  # 512 MiB in 510 KiB


# CBOR


def _cbor_bombs() -> tuple[bytes, ...]:
    shared = b"\xd8\x1c\x80"
    for level in range(60, 0, -1):  # each level is a list that holds the next level twice
        shared = b"\xd8\x1c\x82" + shared + b"\xd8\x1d\x18" + bytes([level])
    decimal = b"\xc4\x82\x1a\x7f\xff\xff\xff\xc2\x59\x10\x00" + b"\xff" * 4096
    items = (shared, decimal, b"\x81" * 5000 + b"\0", b"\x9a\x7f\xff\xff\xff", b"\x5a\x7f\xff\xff\xff")
    return (*(b"\xa1\x61x" + item for item in items), cbor2.dumps({"fmt": "none", "authData": 1 << 29}))


def as_cbor(inner: Any) -> Encoded:
    def encode(value: Any) -> bytes:
        try:
            return cbor2.dumps(value)
        except UnicodeEncodeError:
            return b"\x63\xed\xa0\x80"  # the lone surrogate

    return Encoded(inner, encode, _cbor_bombs())


# DER


def element(tag: int, content: bytes) -> bytes:
    length = len(content).to_bytes(max(1, (len(content).bit_length() + 7) // 8))
    return bytes([tag]) + (length if len(content) < 128 else bytes([128 | len(length)]) + length) + content


def elements(data: bytes) -> list[tuple[int, bytes]]:
    """Split DER into the tags and contents of its elements. Returns an empty list if it is not DER."""
    found, position = [], 0
    while position + 2 <= len(data):
        tag, length = data[position : position + 2]
        position += 2
        if length > 127:
            position, length = position + length - 128, int.from_bytes(data[position : position + length - 128])
        found.append((tag, data[position : position + length]))
        position += length
    return found if position == len(data) else []


def _nested(tag: int, depth: int) -> bytes:
    data = b"\x04\x00"
    for _ in range(depth):
        data = element(tag, data)
    return data


DER_BOMBS = (
    b"\x30\x84\x7f\xff\xff\xff", b"\x30\x80" * 2500 + b"\0\0" * 2500, b"\x24\x80" * 300 + b"\0\0" * 300,
    _nested(0x30, 2000), _nested(0x24, 200), element(2, b"\x7f" * 9000), element(6, b"\xff" * 9000 + b"\x01"),
    b"\x1f" + b"\xff" * 9000 + b"\x01\x00",
)  # fmt: skip
_DER_TAGS = (
    1,
    2,
    3,
    4,
    5,
    6,
    9,
    10,
    12,
    19,
    20,
    22,
    23,
    24,
    28,
    30,
    0x24,
    0x30,
    0x31,
    0x80,
    0x82,
    0x87,
    0xA0,
    0xA3,
    0xA5,
)


def _mutate_der(data: bytes, random: Random) -> bytes:
    """Change one element, and correct the lengths of the elements around it."""
    parts = elements(data)
    if not parts:
        return mutate_bytes(data, random)
    (index,) = random.choices(range(len(parts)), [len(content) ** 0.5 + 1 for _, content in parts])
    tag, content = parts[index]
    if elements(content) and random.random() < 0.9:  # also for DER in an octet string
        changed = element(tag, _mutate_der(content, random))
    else:
        changed = random.choice((
            b"", element(tag, b""), element(tag, content) * random.choice((2, 50)), random.choice(DER_BOMBS),
            element(random.choice(_DER_TAGS), content), bytes([tag | 0x20, 0x80]) + element(tag, content) + b"\0\0",
            *(element(tag, mutate_bytes(content, random)) for _ in range(4)),
        ))  # fmt: skip
    return b"".join(changed if other == index else element(*part) for other, part in enumerate(parts))


der = partial(Encoded, encode=as_bytes, bombs=DER_BOMBS, mutate=_mutate_der)


# OpenPGP


def openpgp(key: bytes) -> Encoded:
    def packet(tag: int, body: bytes) -> bytes:
        return bytes([0xC0 | tag, 0xFF]) + len(body).to_bytes(4) + body

    return Encoded(key, as_bytes, (
        key + packet(8, b"\x02" + _compressed_zeros()), key + b"\xcd\xff\x7f\xff\xff\xff", key * (600_000 // len(key)),
        key + b"".join(packet(13, b"%d" % number) for number in range(50_000)),
    ))  # fmt: skip


@cache
def _compressed_zeros() -> bytes:
    """Return a zlib stream that starts a literal data packet of 512 MiB."""
    compressor = zlib.compressobj()
    start = compressor.compress(b"\xcb\xff\x20\0\0\0b") + compressor.flush(zlib.Z_FULL_FLUSH)
    return start + (compressor.compress(bytes(16 << 20)) + compressor.flush(zlib.Z_FULL_FLUSH)) * 32
