"""HMAC-SHA256 (RFC 2104) for sensitive values in audit entries, with the salt of the device."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping
from datetime import date
from typing import Any

from orjson import Fragment

from ...framework import jsontext

_BLOCK = 64  # block size of SHA-256 in bytes
_PREFIX = "hmac-sha256:"
_TIME = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}T(?:[01][0-9]|2[0-3])(?::[0-5][0-9]){2}(?:\.[0-9]{1,9})?"
    r"(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])"
)
_SHORTEST_TIME = len("2006-01-02T15:04:05Z")
_NESTED = frozenset({dict, list, tuple})
_MOST = 100_000

Hash = Callable[[str], str]


class Hasher:
    """Hashes strings like ``sys/audit-hash``. Equal strings have equal hashes on the same device."""

    __slots__ = ("_inner", "_outer")

    def __init__(self, salt: bytes) -> None:
        """``salt``: at most 64 bytes."""
        key = salt.ljust(_BLOCK, b"\0")
        self._inner = hashlib.sha256(bytes(byte ^ 0x36 for byte in key))
        self._outer = hashlib.sha256(bytes(byte ^ 0x5C for byte in key))

    def hash(self, text: str) -> str:
        """Returns ``hmac-sha256:`` and 64 hexadecimal digits."""
        inner = self._inner.copy()
        inner.update(text.encode("utf-8", "surrogatepass"))
        outer = self._outer.copy()
        outer.update(inner.digest())
        return _PREFIX + outer.hexdigest()


def is_time(text: str) -> bool:
    """Whether ``text`` is a time with a time zone (RFC 3339 section 5.6) and at most nanoseconds."""
    if len(text) < _SHORTEST_TIME or text[10] != "T" or _TIME.fullmatch(text) is None:
        return False
    try:
        date.fromisoformat(text[:10])
    except ValueError:
        return False
    return True


def clear(text: str) -> str:
    """Replaces the hasher if ``log_raw`` is set."""
    return text


def hidden(value: Any, hashed: Hash, shown_keys: frozenset[str] = frozenset(), *, sent: bool = False) -> Any:
    """Copy ``value`` as JSON types, and hash its strings. Names, booleans and null are not hashed.

    Numbers and times are only hashed if a client has ``sent`` them, as in Vault. In what the server says itself, they
    are lifetimes and the like. JSON fragments in an answer are what clients have stored.

    What is directly under one of ``shown_keys``, also in lists, is not hashed, at any depth. If the nesting is too deep
    for Python, or there are too many values, everything is hashed as one string.
    """
    if hashed is clear or not _is_long(value):
        try:
            return _hidden(value, hashed, shown_keys, sent and hashed is not clear)
        except RecursionError:
            pass
    return hashed(jsontext.dumps(value).decode())


def _is_long(value: Any) -> bool:
    """Whether there are more than _MOST values. A million hashes would take seconds, and 80 MB."""
    waiting = [value]
    for each in waiting:  # grows during the loop
        if type(each) in _NESTED:
            if len(waiting) + len(each) > _MOST + 1:
                return True
            waiting += each.values() if type(each) is dict else each
    return False


def _hidden(value: Any, hashed: Hash, shown: frozenset[str], sent: bool) -> Any:
    kind = type(value)
    if kind is str:
        return value if not sent and is_time(value) else hashed(value)
    if kind is dict:
        return {key: (_seen if key in shown else _hidden)(each, hashed, shown, sent) for key, each in value.items()}
    if kind is int or kind is float:
        return hashed(jsontext.dumps(value).decode()) if sent else value
    if kind is bool or value is None:
        return value
    if kind is list or kind is tuple:
        return [_hidden(each, hashed, shown, sent) for each in value]
    if isinstance(value, Mapping):
        return _hidden(dict(value), hashed, shown, sent)
    if isinstance(value, bytes):
        return hashed(value.decode("utf-8", "backslashreplace"))
    return hidden(jsontext.loads(jsontext.dumps(value)), hashed, shown, sent=sent or kind is Fragment)


def _seen(value: Any, hashed: Hash, shown: frozenset[str], sent: bool) -> Any:
    """A value under one of ``shown_keys``. It is not hashed, but objects in it are processed as usual."""
    if isinstance(value, str | int | float):
        return value
    if isinstance(value, list | tuple):
        return [_seen(each, hashed, shown, sent) for each in value]
    return _hidden(value, hashed, shown, sent)
