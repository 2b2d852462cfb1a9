"""The request that tells a monitor that the server is working."""

from urllib.parse import urlsplit

_TIMEOUT_SECONDS = 10.0
_UNKNOWN_CHECK_BODY = b"OK (not found)"  # healthchecks.io sends it with status 200


async def send_heartbeat(url: str) -> str:
    """Request the URL. Returns why that failed, without the URL, or ""."""
    from ...framework.clients.http_client import TransportError
    from ...framework.clients.stdlib_http_client import StdlibHttpClient

    try:
        response = await StdlibHttpClient().request("GET", url, timeout=_TIMEOUT_SECONDS, max_redirects=3, retries=None)
    except TransportError as error:
        return f"the heartbeat could not be sent: {error}"
    if response.body.strip() == _UNKNOWN_CHECK_BODY:
        return "the heartbeat URL names a check that does not exist"
    if response.status >= 300:
        return f"the heartbeat URL returned {response.status}"
    # A redirect to HTTPS or to a new host keeps the path. A short link changes it, but leads to no web page.
    has_other_path = _path(response.redirected_to or url) != _path(url)
    if has_other_path and response.headers.get("Content-Type", "").lower().startswith("text/html"):
        return "the heartbeat URL redirects to a web page: exempt it from the login, or configure the final URL"
    return ""


def _path(url: str) -> str:
    return urlsplit(url).path.rstrip("/")
