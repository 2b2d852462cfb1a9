"""Go's strings, which are sequences of bytes, represented as Python strings.

A Go string is its bytes decoded as UTF-8, with a surrogate escape (PEP 383) for each byte that is not valid. One
Python character is then one Go rune, so functions that work on runes use the string as it is. Functions that count,
cut or search bytes use this module.
"""

from __future__ import annotations

import re
from collections.abc import Callable

WHITESPACE = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u2028\u2029\u202f"
    "\u205f\u3000"
)
"""Go's ``unicode.IsSpace``. Python also strips the bytes 0x1C to 0x1F, which would corrupt binary values."""
_SURROGATE = re.compile("[\ud800-\udfff]")
_INVALID_RUNES = "\ufffd" + "".join(map(chr, range(0xDC80, 0xDD00)))


def to_bytes(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def from_bytes(data: bytes) -> str:
    return data.decode(errors="surrogateescape")


def is_valid_utf8(text: str) -> bool:
    return text.isascii() or _SURROGATE.search(text) is None


def normalize(text: str) -> str:
    """Merge escaped bytes that form a character after concatenation, so that equal bytes give equal strings."""
    return text if is_valid_utf8(text) else from_bytes(to_bytes(text))


def replace_invalid(text: str, replacement: str = "\ufffd") -> str:
    """Replace each byte that is not valid UTF-8, as Go does when it converts a string to runes."""
    return text if text.isascii() else _SURROGATE.sub(lambda _: replacement, text)


def byte_slice(text: str, start: int, end: int | None = None) -> str:
    return from_bytes(to_bytes(text)[start:end])


def contains(part: str, text: str) -> bool:
    return to_bytes(part) in to_bytes(text)


def has_prefix(prefix: str, text: str) -> bool:
    return to_bytes(text).startswith(to_bytes(prefix))


def has_suffix(suffix: str, text: str) -> bool:
    return to_bytes(text).endswith(to_bytes(suffix))


def trim_prefix(prefix: str, text: str) -> str:
    return from_bytes(to_bytes(text).removeprefix(to_bytes(prefix)))


def trim_suffix(suffix: str, text: str) -> str:
    return from_bytes(to_bytes(text).removesuffix(to_bytes(suffix)))


def trim(cutset: str, text: str) -> str:
    """Remove the runes of ``cutset`` from both ends. To Go, all invalid bytes are the same rune, U+FFFD."""
    return text.strip(cutset + _INVALID_RUNES if "\ufffd" in replace_invalid(cutset) else cutset)


def trim_space(text: str) -> str:
    return text.strip(WHITESPACE)


def replace_all(old: str, new: str, text: str) -> str:
    """Replace every occurrence of ``old``. An empty ``old`` matches between runes, not between bytes."""
    if not old:
        return normalize(text.replace("", new))
    return from_bytes(to_bytes(text).replace(to_bytes(old), to_bytes(new)))


def split(separator: str, text: str) -> list[str]:
    """Split ``text`` at every ``separator``, or into runes if that is empty."""
    return split_at_most(separator, -1, text) if separator else list(text)


def split_at_most(separator: str, max_splits: int, text: str) -> list[str]:
    return [from_bytes(part) for part in to_bytes(text).split(to_bytes(separator), max_splits)]


def to_upper(text: str) -> str:
    """Convert to upper case rune by rune, so that ``ß`` stays and does not become ``SS``."""
    return _map_runes(lambda rune: rune.upper() if len(rune.upper()) == 1 else rune, text)


def to_lower(text: str) -> str:
    """Convert to lower case rune by rune, without Python's special cases for ``İ`` and a final sigma."""
    return _map_runes(lambda rune: rune.lower()[0], text)


def _map_runes(convert: Callable[[str], str], text: str) -> str:
    return "".join(map(convert, replace_invalid(text)))
