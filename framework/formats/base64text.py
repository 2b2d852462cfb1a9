"""Base64url encoding, and decoding of the base64 that clients send."""

import re

from pybase64 import b64decode, urlsafe_b64encode

from ...common.errors import InvalidRequest

_ALPHABET = re.compile(r"[A-Za-z0-9+/]*")


def encode_urlsafe(raw: bytes) -> str:
    """Encode as base64url without padding (RFC 4648 section 5)."""
    return urlsafe_b64encode(raw).rstrip(b"=").decode()


def decode(text: str, problem: str = "") -> bytes:
    """Decode base64 (RFC 4648 section 4), ignoring line breaks.

    Raises InvalidRequest with the message ``problem``, or with the position of the error if that is empty.
    """
    try:
        return decode_strict(text)
    except ValueError:
        pass
    text = text.replace("\n", "").replace("\r", "")
    try:
        return decode_strict(text)
    except ValueError:
        match = _ALPHABET.match(text)
        end = match.end() if match else 0
        position = end
        if end == len(text):
            position -= end % 4
        elif end % 4 > 1:
            position += len(text[end : end + 4 - end % 4]) - len(text[end : end + 4 - end % 4].lstrip("="))
        raise InvalidRequest(problem or f"illegal base64 data at input byte {position}") from None


def decode_unpadded(text: str, problem: str = "") -> bytes:
    """Like ``decode``, for base64 without padding."""
    text = text.replace("\n", "").replace("\r", "")
    if "=" in text:
        raise InvalidRequest(problem or f"illegal base64 data at input byte {text.index('=')}")
    return decode(text + "=" * (-len(text) % 4), problem)


def decode_strict(text: str) -> bytes:
    """Decode base64 without line breaks. Raises ValueError if it is invalid."""
    return b64decode(text, None, True)


def decode_input(text: str, problem: str = "unable to decode input as base64") -> bytes:
    """Decode the input of an operation such as hashing or signing. Raises InvalidRequest with ``problem`` and the
    position of the error."""
    try:
        return decode(text)
    except InvalidRequest as error:
        raise InvalidRequest(f"{problem}: {error}") from None


def strip_file_text(text: str) -> str:
    """Strip surrounding whitespace and byte order marks from the text of a file."""
    return text.strip("\ufeff \t\r\n")


def decode_text(text: str) -> str:
    """Decode ``text`` if it is base64-encoded UTF-8, or else return it unchanged.

    Clients send policies and templates in either form. Text that consists only of line breaks is also unchanged.
    """
    try:
        return decode(text).decode() or text
    except InvalidRequest, UnicodeDecodeError:
        return text
