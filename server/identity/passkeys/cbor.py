"""Rejects the CBOR that WebAuthn does not use, before a library decodes it.

Authenticators use CTAP2's canonical encoding: integers, strings, arrays, maps and simple values, with definite lengths
and without tags. A general decoder also follows tags, such as references to shared values, with which a few bytes
expand to gigabytes. The checks here take time in proportion to their input. They raise ValueError.
"""

from typing import Final

_UNSIGNED, _NEGATIVE, _BYTES, _TEXT, _ARRAY, _MAP, _TAG, _SIMPLE = range(8)  # the major types of RFC 8949
_FALSE_TRUE_NULL: Final = (20, 21, 22)
_SMALLEST_BY_SIZE: Final = {1: 24, 2: 1 << 8, 4: 1 << 16, 8: 1 << 32}  # smaller arguments have a shorter encoding
_MAX_DEPTH: Final = 8  # CTAP2 allows four levels

_FLAGS_OFFSET: Final = 32  # in authenticator data (WebAuthn, section 6.1)
_HEADER_BYTES: Final = 37
_AAGUID_BYTES: Final = 16
_HAS_CREDENTIAL: Final = 0x40


def check_attestation_object(data: bytes) -> None:
    """Check an attestation object and the authenticator data in it."""
    from webauthn.helpers import parse_cbor

    # A browser or password manager encodes this outer map, and not all of them choose the shortest lengths.
    _skip_item(data, 0, shortest=False)
    attestation = parse_cbor(data)
    authenticator_data = attestation.get("authData") if isinstance(attestation, dict) else None
    if not isinstance(authenticator_data, bytes):  # for an integer, py_webauthn would allocate that many bytes
        raise ValueError("the attestation object has no authenticator data")
    check_authenticator_data(authenticator_data)


def check_authenticator_data(data: bytes) -> None:
    """Check the CBOR at the end of authenticator data: the credential's public key, and the extensions."""
    position = _HEADER_BYTES
    if len(data) > position and data[_FLAGS_OFFSET] & _HAS_CREDENTIAL:
        position += _AAGUID_BYTES
        position += 2 + int.from_bytes(data[position : position + 2])  # the credential ID, after its length
    # py_webauthn finds the extensions by encoding the key again and taking its length. If that encoding were shorter
    # than the original, the library would continue inside one of the key's strings, whose contents are not checked.
    # Only the shortest encoding, without duplicate keys, is certain to keep its length.
    while position < len(data):
        position = _skip_item(data, position, shortest=True)


def _skip_item(data: bytes, position: int, *, shortest: bool, depth: int = 0) -> int:
    """Check the data item that starts at ``position``, and return the position after it."""
    if depth > _MAX_DEPTH:
        raise ValueError("the CBOR is nested too deeply")
    kind, argument, position = _read_head(data, position, shortest=shortest)
    if kind in (_BYTES, _TEXT):
        position += argument
    elif kind == _ARRAY:
        for _ in range(argument):  # a false count fails at the end of the data, since each item takes a byte
            position = _skip_item(data, position, shortest=shortest, depth=depth + 1)
    elif kind == _MAP:
        keys: set[bytes] = set()
        for _ in range(argument):
            end = _skip_item(data, position, shortest=shortest, depth=depth + 1)
            key = data[position:end]
            if key[0] >> 5 > _TEXT or key in keys:
                raise ValueError("the keys of a CBOR map must be distinct integers or strings")
            keys.add(key)
            position = _skip_item(data, end, shortest=shortest, depth=depth + 1)
    if position > len(data):
        raise ValueError("the CBOR is truncated")
    return position


def _read_head(data: bytes, position: int, *, shortest: bool) -> tuple[int, int, int]:
    """Return the major type and the argument of a data item, and the position after them."""
    if position >= len(data):
        raise ValueError("the CBOR is truncated")
    kind, argument = divmod(data[position], 32)
    if kind == _TAG or argument > 27 or (kind == _SIMPLE and argument not in _FALSE_TRUE_NULL):
        raise ValueError("WebAuthn does not use CBOR's tags, floats or indefinite lengths")
    position += 1
    if argument < 24:
        return kind, argument, position
    size = 1 << (argument - 24)
    argument = int.from_bytes(data[position : position + size])
    if shortest and argument < _SMALLEST_BY_SIZE[size]:
        raise ValueError("the CBOR is not in its shortest encoding")
    return kind, argument, position + size
