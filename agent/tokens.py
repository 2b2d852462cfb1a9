"""The token with which the agent or ``caveau run`` works."""

from typing import NamedTuple

from ..cli.http.client import APIError, Client, ClientError
from .lifetimes import PERMISSION_DENIED_MESSAGE

INVALID_TOKEN_STATUSES = frozenset({400, 403, 404})
"""The statuses that a server returns for a token that no longer exists."""


class Token(NamedTuple):
    """An auto-auth token. ``ttl`` is in seconds, and 0 if the token does not expire. If ``wrapped`` is set, ``text`` is
    the JSON wrap info, and only the reader of the sink can use it.
    """

    text: str
    ttl: float
    renewable: bool
    wrapped: bool = False


def look_up_token(client: Client, text: str) -> Token:
    """Look up an existing token to get its TTL and whether it is renewable."""
    data = (client.with_settings(token=text).request_secret("GET", "auth/token/lookup-self") or {}).get("data") or {}
    ttl = float(data.get("ttl") or 0)
    if not ttl and data.get("expire_time"):
        ttl = 1.0  # it is rounded down, and 0 would mean that the token does not expire
    return Token(text, ttl, bool(data.get("renewable")))


def is_token_valid(client: Client) -> bool:
    """Return whether the token is still valid. It is assumed to be if the server is unreachable."""
    try:
        client.request_secret("GET", "auth/token/lookup-self")
    except APIError as error:
        return error.status not in INVALID_TOKEN_STATUSES or PERMISSION_DENIED_MESSAGE in str(error)
    except ClientError:
        pass
    return True
