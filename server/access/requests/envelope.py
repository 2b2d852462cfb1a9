"""The JSON envelope of responses."""

from typing import Any

from ....common.clock import rfc3339
from ....framework import Response
from ....framework.stored_record import stored_fields


def is_empty(response: Response) -> bool:
    """Return whether a response is empty, and is sent as a 204."""
    return (
        response.data is None
        and not response.auth
        and not response.warnings
        and response.wrap_info is None
        and not response.lease_id
        and response.status in (0, 204)
    )


def envelope(response: Response, request_id: str) -> dict[str, Any]:
    """Build the response body that Vault clients expect. For a wrapped response, it holds only the wrapping token."""
    info = None
    if (wrap := response.wrap_info) is not None:
        response, request_id = Response(warnings=response.warnings), ""
        info = stored_fields(wrap) | {"creation_time": rfc3339(wrap.creation_time)}
        for optional in ("wrapped_accessor", "approval_required"):
            if not info[optional]:
                del info[optional]
    return {
        "request_id": request_id,
        "lease_id": response.lease_id,
        "renewable": response.renewable,
        "lease_duration": response.lease_duration,
        "data": response.data,
        "wrap_info": info,
        "warnings": response.warnings or None,
        "auth": response.auth,
        "mount_type": response.mount_type,
    }
