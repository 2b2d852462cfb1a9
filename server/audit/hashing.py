"""HMAC-SHA256 (RFC 2104) for sensitive values in audit entries, with the salt of the device."""

import re
from collections.abc import Callable, Mapping
from datetime import date
from typing import Any

from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.hmac import HMAC
from orjson import Fragment

from ...framework.formats import jsontext
from ...framework.messages import SecretText

_PREFIX = "hmac-sha256:"
_TIME = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}T(?:[01][0-9]|2[0-3])(?::[0-5][0-9]){2}(?:\.[0-9]{1,9})?"
    r"(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])"
)
_MIN_TIMESTAMP_LENGTH = len("2006-01-02T15:04:05Z")
_CONTAINER_TYPES = frozenset({dict, list, tuple})
_MAX_HASHED_VALUES = 100_000

Hash = Callable[[str], str]


class PublicText(str):
    """A value in one of the server's own requests that is no secret, and is logged without hashing."""

    __slots__ = ()


class Hasher:
    """Hashes strings like ``sys/audit-hash``. Equal strings have equal hashes on the same device."""

    def __init__(self, salt: bytes) -> None:
        self._hmac = HMAC(salt, SHA256())

    def hash(self, text: str) -> str:
        """Return the HMAC of ``text`` as ``hmac-sha256:`` followed by 64 hexadecimal digits."""
        hmac = self._hmac.copy()
        hmac.update(text.encode("utf-8", "surrogatepass"))
        return _PREFIX + hmac.finalize().hex()


def is_time(text: str) -> bool:
    """Return whether ``text`` is an RFC 3339 timestamp with a time zone and at most nanosecond precision."""
    if len(text) < _MIN_TIMESTAMP_LENGTH or text[10] != "T" or _TIME.fullmatch(text) is None:
        return False
    try:
        date.fromisoformat(text[:10])
    except ValueError:
        return False
    return True


def no_hash(text: str) -> str:
    """Return ``text`` unchanged. This replaces the hash function if ``log_raw`` is set."""
    return text


def hash_values(
    value: Any,
    hash_fn: Hash,
    plain_keys: frozenset[str] = frozenset(),
    *,
    from_client: bool = False,
    is_small: bool = False,
) -> Any:
    """Return a copy of ``value`` as JSON types, with its strings hashed. Keys, booleans and null are not hashed.

    As in Vault, numbers and timestamps are hashed only if they came ``from_client``; those that the server generates
    are TTLs and similar metadata. JSON fragments in a response hold data that clients stored, so they count as client
    data.

    Values directly under one of ``plain_keys``, including list items, are not hashed, at any depth. If the nesting
    exceeds Python's recursion limit, or there are too many values, everything is hashed as one string. With
    ``is_small``, the caller has ruled out the latter.
    """
    if is_small or hash_fn is no_hash or not has_too_many_values(value):
        try:
            return _hash_value(value, hash_fn, plain_keys, from_client and hash_fn is not no_hash)
        except RecursionError:
            pass
    return hash_fn(jsontext.dumps(value).decode())


def has_too_many_values(value: Any, limit: int = _MAX_HASHED_VALUES) -> bool:
    """Return whether ``value`` contains more than ``limit`` values. A million hashes would take seconds and 80 MB."""
    queue = [value]
    for item in queue:  # grows during the loop
        if type(item) in _CONTAINER_TYPES:
            if len(queue) + len(item) > limit + 1:
                return True
            queue += item.values() if type(item) is dict else item
    return False


def _hash_value(value: Any, hash_fn: Hash, plain_keys: frozenset[str], from_client: bool) -> Any:
    """Hash one value recursively for `hash_values`, without checking its size or depth."""
    kind = type(value)
    if kind is str:
        return value if not from_client and is_time(value) else hash_fn(value)
    if kind is dict:
        return {
            key: (_copy_unhashed if key in plain_keys else _hash_value)(item, hash_fn, plain_keys, from_client)
            for key, item in value.items()
        }
    if kind is int or kind is float:
        return hash_fn(jsontext.dumps(value).decode()) if from_client else value
    if kind is bool or value is None:
        return value
    if kind is list or kind is tuple:
        return [_hash_value(item, hash_fn, plain_keys, from_client) for item in value]
    if kind is PublicText:
        return str(value)
    if isinstance(value, Mapping):
        return _hash_value(dict(value), hash_fn, plain_keys, from_client)
    if isinstance(value, bytes):
        return hash_fn(value.decode("utf-8", "backslashreplace"))
    return hash_values(
        jsontext.loads(jsontext.dumps(value)), hash_fn, plain_keys, from_client=from_client or kind is Fragment
    )


def _copy_unhashed(value: Any, hash_fn: Hash, plain_keys: frozenset[str], from_client: bool) -> Any:
    """Copy a value under one of ``plain_keys``: only nested objects and ``SecretText`` are hashed."""
    if isinstance(value, str | int | float) and not isinstance(value, SecretText):
        return value
    if isinstance(value, list | tuple):
        return [_copy_unhashed(item, hash_fn, plain_keys, from_client) for item in value]
    return _hash_value(value, hash_fn, plain_keys, from_client)
