"""Enforces the settings of a listener that hide or limit parts of the server's API."""

import json
import posixpath
import re
from typing import Final
from urllib.parse import unquote

from ...server.config import ListenerConfig
from ...server.http.response import HttpResponse, build_error_response, redact_json, redacted_fields

# Metrics and status can also be requested in a namespace, which is a prefix of the path.
_DISABLED_PATHS: Final = {
    "disallow_metrics": re.compile(r"/v1/(.+/)?sys/metrics|/(agent|proxy)/v1/metrics"),
    "disable_replication_status_endpoints": re.compile(r"/v1/(.+/)?sys/replication/status"),
    "disable_unauthed_rekey_endpoints": re.compile(r"/v1/(root/)?sys/rekey(-recovery-key)?/(init|update|verify)"),
    "disable_unauthed_generate_root_endpoints": re.compile(r"/v1/(root/)?sys/generate-root(/attempt|/update)?"),
}
_STATUS_PATHS: Final = re.compile(r"/v1/(.+/)?sys/(health|seal-status|leader|unseal|internal/ui/address)")


def _canonical(path: str) -> str:
    return posixpath.normpath("/" + unquote(path).lstrip("/"))


def reject_path(listener: ListenerConfig, path: str) -> HttpResponse | None:
    """Return the error response if the listener does not serve ``path``."""
    for setting, pattern in _DISABLED_PATHS.items():
        if getattr(listener, setting) and pattern.fullmatch(_canonical(path)):
            return build_error_response(403, [f"this endpoint is disabled by {setting} of the agent's listener"])
    return None


def reject_use_of_proxy_credentials(path: str, *, from_browser: bool) -> HttpResponse | None:
    """Return the error response if a request must not be forwarded with the credentials for a reverse proxy.

    The credentials are often valid for other applications behind that proxy, which a path with ``..`` would reach.
    """
    if from_browser or not path.startswith("/v1/") or ".." in re.split(r"[/\\;]", unquote(path)):
        message = "an agent with credentials for a reverse proxy forwards only API requests, and none from browsers"
        return build_error_response(403, [message])
    return None


def reject_token(listener: ListenerConfig, token: str) -> HttpResponse | None:
    """Return the error response if the client's token is too long."""
    if 0 < listener.max_token_header_size < len(token):
        return build_error_response(400, ["authentication token exceeds max_token_header_size of the agent's listener"])
    return None


def reject_unauthenticated(listener: ListenerConfig, body: bytes) -> HttpResponse | None:
    """Return the error response if the body of a request without a token is too large. The default limit is left to the
    server, whose own limit may be higher."""
    limit = listener.max_unauthenticated_request_size
    if 0 < limit < len(body) and limit != ListenerConfig().max_unauthenticated_request_size:
        return build_error_response(
            413, ["http: request body exceeds max_unauthenticated_request_size of the agent's listener"]
        )
    return None


def redact(listener: ListenerConfig, path: str, body: bytes) -> bytes:
    """Return the body of a response without the values that the listener's ``redact_*`` settings hide."""
    hidden = redacted_fields(listener)
    if hidden and (status := _STATUS_PATHS.fullmatch(_canonical(path))) and not _is_secret(body, status[2]):
        return redact_json(body, hidden)
    return body


def _is_secret(body: bytes, endpoint: str) -> bool:
    """Return whether a response comes from a mount. Its path cannot tell, because a mount looks like a namespace."""
    try:
        response = json.loads(body)
    except ValueError:
        return False
    if not isinstance(response, dict) or "data" not in response:
        return False
    # Only this status has "data". Other endpoints do not rely on mount_type, which some versions of Vault omit.
    return endpoint != "internal/ui/address" or response.get("mount_type", "") not in ("", "system", "ns_system")
