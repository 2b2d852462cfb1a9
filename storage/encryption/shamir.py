"""Shamir's secret sharing over GF(2^8) with the AES polynomial x^8 + x^4 + x^3 + x + 1 (0x11b).

A share consists of a payload, which is as long as the secret, followed by one byte x from 1 to 255. This is Vault's
format, so shares from either server work in the other. Each byte of the secret is the constant term of a random
polynomial of degree ``threshold - 1``. The payload contains the values of these polynomials at x.

The arithmetic uses no tables, and no branches that depend on secrets. All bytes of a string are packed into one integer
and multiplied together by a public scalar (x, or a weight calculated from the x values). Python's integers do not
guarantee constant time, but no index and no decision depends on a secret byte.
"""

import os
from collections.abc import Callable, Sequence

from ...common.errors import InvalidRequest

MAX_SHARES = 255


def split(secret: bytes, shares: int, threshold: int, random_bytes: Callable[[int], bytes] = os.urandom) -> list[bytes]:
    """Split ``secret`` into ``shares`` shares of ``len(secret) + 1`` bytes, any ``threshold`` of which recover it.

    Fewer shares reveal nothing about the secret, provided that ``random_bytes`` is truly random. Raises InvalidRequest
    unless 2 <= threshold <= shares <= 255.
    """
    if not secret:
        raise InvalidRequest("cannot split an empty secret")
    if shares < threshold:
        raise InvalidRequest("parts cannot be less than threshold")
    if shares > MAX_SHARES:
        raise InvalidRequest(f"parts cannot exceed {MAX_SHARES}")
    if threshold < 2:
        raise InvalidRequest("threshold must be at least 2")
    size = len(secret)
    coefficients = [_pack(random_bytes(size)) for _ in range(threshold - 1)]
    parts = []
    for x in range(1, shares + 1):
        value = 0
        for coefficient in coefficients:  # Horner: the highest power first
            value = _scale(value ^ coefficient, x, size)
        parts.append((value ^ _pack(secret)).to_bytes(size, "big") + bytes((x,)))
    return parts


def combine(parts: Sequence[bytes]) -> bytes:
    """Recover the secret from ``parts``, by interpolation at x = 0.

    If there are too few parts, or one of them is wrong, the result is wrong, but there is no error. Only the caller can
    find out, by using the secret. Raises InvalidRequest if the parts cannot belong together.
    """
    if len(parts) < 2:
        raise InvalidRequest("less than two parts cannot be used to reconstruct the secret")
    size = len(parts[0]) - 1
    if size < 1:
        raise InvalidRequest("parts must be at least two bytes")
    if any(len(part) != size + 1 for part in parts):
        raise InvalidRequest("all parts must be the same length")
    xs = [part[-1] for part in parts]
    if len(set(xs)) != len(xs):
        raise InvalidRequest("duplicate part detected")
    if 0 in xs:  # the value at 0 is the secret itself, so no share has it
        raise InvalidRequest("invalid key share: its x coordinate is 0")
    secret = 0
    for part, x in zip(parts, xs, strict=True):
        numerator = denominator = 1  # of Lagrange's basis polynomial of x at 0; subtraction is XOR
        for other in xs:
            if other != x:
                numerator = _scale(numerator, other, 1)
                denominator = _scale(denominator, other ^ x, 1)
        weight = _scale(numerator, _invert(denominator), 1)
        secret ^= _scale(_pack(part[:-1]), weight, size)
    return secret.to_bytes(size, "big")


def _pack(data: bytes) -> int:
    return int.from_bytes(data, "big")


def _scale(packed: int, scalar: int, size: int) -> int:
    """Multiply each of the ``size`` bytes packed in an integer by ``scalar``, in GF(2^8)."""
    ones = int.from_bytes(b"\x01" * size, "big")
    low = ones * 0x7F
    product = 0
    for bit in range(8):
        product ^= packed * (scalar >> bit & 1)
        packed = (packed & low) << 1 ^ (packed >> 7 & ones) * 0x1B
    return product


def _invert(a: int) -> int:
    """Return the multiplicative inverse of ``a`` in GF(2^8), which is a^254."""
    power = a
    for _ in range(6):  # a^2+1, ... : a^127
        power = _scale(_scale(power, power, 1), a, 1)
    return _scale(power, power, 1)
