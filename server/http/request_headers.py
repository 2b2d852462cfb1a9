"""The request headers that the server evaluates: the token, the namespace, and response options."""

from collections.abc import Mapping
from typing import NamedTuple

from ...common.errors import InvalidRequest
from ...framework.wire import parse_duration
from .replication_state import INCONSISTENT, INDEX, POLICIES, Index


class RequestHeaders(NamedTuple):
    """The parsed Vault headers of a request.

    ``namespace`` ends in a slash, or is empty for the root namespace. ``wrap_ttl`` is in seconds, or None if the header
    is absent. ``media`` is the body's media type, in lower case and without parameters.
    """

    token: str
    namespace: str
    wrap_ttl: float | None
    media: str

    @classmethod
    def read(cls, headers: Mapping[str, str]) -> RequestHeaders:
        """Parse the headers. Raises InvalidRequest if the wrap TTL or a consistency header is invalid."""
        token = headers.get("X-Vault-Token")
        if not token and (authorization := headers.get("Authorization")) is not None:
            scheme, _, credentials = authorization.partition(" ")
            token = credentials if scheme.lower() == "bearer" else ""
        _check_consistency(headers)
        wrap_ttl = headers.get("X-Vault-Wrap-TTL")
        return cls(
            token.strip() if token else "",
            _normalize_namespace(headers.get("X-Vault-Namespace", "")),
            None if wrap_ttl is None else _parse_wrap_ttl(wrap_ttl),
            headers.get("Content-Type", "").partition(";")[0].strip().lower(),
        )


def _normalize_namespace(header: str) -> str:
    """Convert an ``X-Vault-Namespace`` header to a path with a trailing slash, or an empty string for the root
    namespace.
    """
    path = header.strip().strip("/")
    return "" if path in ("", "root") else f"{path}/"


def _parse_wrap_ttl(text: str) -> float:
    """Parse an ``X-Vault-Wrap-TTL`` header into seconds. Raises InvalidRequest if it is invalid or negative."""
    try:
        seconds = parse_duration(text)
    except ValueError as error:
        raise InvalidRequest(f"error parsing X-Vault-Wrap-TTL header: {error}") from None
    if seconds < 0:
        raise InvalidRequest("error parsing X-Vault-Wrap-TTL header: requested wrap ttl cannot be negative")
    return seconds


def _check_consistency(headers: Mapping[str, str]) -> None:
    """Raise InvalidRequest if ``X-Vault-Index`` or ``X-Vault-Inconsistent`` is invalid."""
    if index := headers.get(INDEX):
        try:
            Index.parse(index)
        except ValueError:
            raise InvalidRequest('failed to decode "X-Vault-Index"') from None
    if headers.get(INCONSISTENT, "") not in POLICIES:
        raise InvalidRequest('unknown value for "X-Vault-Inconsistent" header')
