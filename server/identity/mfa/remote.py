"""Requests to external MFA services: only with TLS, with limits for time and length, and without redirects."""

from __future__ import annotations

from collections.abc import Mapping

from ....framework.http_client import HttpClient, TransportError

ANSWER_SECONDS = 15
PUSH_SECONDS = 50  # how long a user has to confirm; most clients wait a minute for an answer


class Refused(Exception):
    """A second factor is wrong or cannot be verified. The message is for the user."""


async def call(
    method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, seconds: float = ANSWER_SECONDS
) -> tuple[int, bytes]:
    """Send a request, and return the status and body of the answer. Raises Refused if there is none."""
    client = HttpClient()
    try:
        response = await client.request(method, url, headers=headers, body=body, timeout=seconds)
        return response.status, response.body
    except TransportError as error:
        raise Refused(f"no answer from the MFA provider: {error}") from None
    finally:
        await client.close()
