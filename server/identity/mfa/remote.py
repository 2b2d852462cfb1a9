"""HTTP requests to external MFA providers. They use TLS, have a timeout and a size limit, and do not follow
redirects.
"""

from collections.abc import Mapping

from ....framework.clients.http_client import HttpClient, TransportError

RESPONSE_TIMEOUT_SECONDS = 15
PUSH_TIMEOUT_SECONDS = 50  # how long a user has to approve a push; most clients time out after a minute


class MfaFailed(Exception):
    """MFA credentials are wrong or could not be verified. The message is shown to the user."""


async def call_provider(
    method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, seconds: float = RESPONSE_TIMEOUT_SECONDS
) -> tuple[int, bytes]:
    """Send a request to an MFA provider, and return the status and body. Raises MfaFailed if no response arrives."""
    client = HttpClient()
    try:
        response = await client.request(method, url, headers=headers, body=body, timeout=seconds)
        return response.status, response.body
    except TransportError as error:
        raise MfaFailed(f"no response from the MFA provider: {error}") from None
    finally:
        await client.close()
