"""Sprig's functions for encodings, hashes and random values."""

from __future__ import annotations

import base64
import hashlib
import secrets
import string
import uuid
import zlib
from collections.abc import Callable

from ...common.formats.gotemplate import TemplateError
from . import serialization
from .consul_strings import sha256_hex
from .go_strings import from_bytes, to_bytes
from .values import MAX_GENERATED_LENGTH, FunctionTable

_BCRYPT_COST = 10  # Go's default
_PRINTABLE_ASCII = string.ascii_letters + string.digits + string.punctuation + " "


def base32_encode(text: str) -> str:
    return base64.b32encode(to_bytes(text)).decode()


def base32_decode(encoded: str) -> str:
    return from_bytes(base64.b32decode(encoded))


def sha1_hex(text: str) -> str:
    return hashlib.sha1(to_bytes(text), usedforsecurity=False).hexdigest()


def sha512_hex(text: str) -> str:
    return hashlib.sha512(to_bytes(text)).hexdigest()


def adler32_decimal(text: str) -> str:
    return str(zlib.adler32(to_bytes(text)))


def bcrypt_hash(password: str) -> str:
    """Return a salted bcrypt hash in the ``$2a$`` format. Raises TemplateError if the password is longer than 72
    bytes.
    """
    import bcrypt  # few templates need it

    secret = to_bytes(password)
    if len(secret) > 72:  # releases of bcrypt before 5 would silently ignore the rest
        raise TemplateError("the password is longer than 72 bytes")
    return bcrypt.hashpw(secret, bcrypt.gensalt(_BCRYPT_COST, b"2a")).decode()


def htpasswd(username: str, password: str) -> str:
    """Return a line for an htpasswd file, with a bcrypt hash."""
    if ":" in username:
        raise TemplateError("the username must not contain a colon")
    return f"{username}:{bcrypt_hash(password)}"


def _random_string_generator(alphabet: str) -> Callable[[int], str]:
    """Return a template function that generates a cryptographically random string of a given length from
    ``alphabet``.
    """

    def generate(length: int) -> str:
        if not 0 <= length <= MAX_GENERATED_LENGTH:
            raise TemplateError(f"the length of a random string must be between 0 and {MAX_GENERATED_LENGTH}")
        return "".join(secrets.choice(alphabet) for _ in range(length))

    return generate


def random_integer(start: int, stop: int) -> int:
    """Return a random integer from ``start`` up to, but not including, ``stop``."""
    if stop <= start:
        raise TemplateError("the maximum (second argument) must be greater than the minimum (first argument)")
    return start + secrets.randbelow(stop - start)


def shuffle(text: str) -> str:
    """Return the characters of ``text`` in a cryptographically random order."""
    runes = list(text)
    secrets.SystemRandom().shuffle(runes)
    return "".join(runes)


FUNCTIONS: FunctionTable = {
    "b64enc": serialization.base64_encode, "b64dec": serialization.base64_decode,
    "b32enc": base32_encode, "b32dec": base32_decode,
    "toJson": serialization.to_json, "toPrettyJson": serialization.to_json_pretty,
    "toRawJson": serialization.to_unescaped_json, "fromJson": serialization.parse_json,
    "sha1sum": sha1_hex, "sha256sum": sha256_hex, "sha512sum": sha512_hex, "adler32sum": adler32_decimal,
    "bcrypt": bcrypt_hash, "htpasswd": htpasswd,
    "randAlpha": _random_string_generator(string.ascii_letters),
    "randAlphaNum": _random_string_generator(string.ascii_letters + string.digits),
    "randNumeric": _random_string_generator(string.digits),
    "randAscii": _random_string_generator(_PRINTABLE_ASCII),
    "randBytes": lambda count: base64.b64encode(secrets.token_bytes(count)).decode(),
    "randInt": random_integer, "shuffle": shuffle, "uuidv4": lambda: str(uuid.uuid4()),
}  # fmt: skip
