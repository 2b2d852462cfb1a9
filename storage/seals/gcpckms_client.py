"""A client for Google Cloud Key Management Service."""

import os
from collections.abc import Mapping
from urllib.parse import quote

from ...clouds.gcp.api import GoogleClient
from ...clouds.gcp.config import GoogleConfig
from ...clouds.server_credentials import Permission, check_recipients
from ...common.clock import SystemClock
from . import rest
from .kms import REQUEST_SECONDS

_METADATA_HOST = "metadata.google.internal"


class CloudKms:
    """A blocking client for Google Cloud KMS, for use in worker threads."""

    def __init__(
        self, transport: rest.Transport, *, server_credentials: Permission, file: str = "", credentials: str = "",
        endpoint: str = "",
    ) -> None:  # fmt: skip
        """Authenticate with a service account key, given as ``credentials`` or as the path ``file``.

        If both are empty, the server's own credentials are used, if ``server_credentials`` permits it.
        """
        if not credentials:
            check_recipients("Google Cloud", *filter(None, [endpoint]), allowed=server_credentials)
        config = GoogleConfig(credentials=credentials, custom_endpoint={"cloudkms": endpoint} if endpoint else {})
        self._google = GoogleClient(
            config,
            SystemClock(),
            transport.create_client(*rest.CA_BUNDLE_VARIABLES),
            server_credentials=server_credentials,
            file=file,
            metadata="" if os.environ.get("NO_GCE_CHECK") == "true" else _METADATA_HOST,
            service="",
            explains=True,
            seconds=REQUEST_SECONDS,
        )
        self._transport = transport

    def request(self, name: str, operation: str, body: Mapping[str, object] | None = None) -> rest.JsonResponse:
        """Call an operation on the resource ``name``, and return the response.

        ``operation`` is a method such as ``:encrypt`` or, without a ``body``, a path to read such as ``/publicKey``.
        Raises KeyServiceError if the service returns an error, and StoreError if there is no valid response.
        """
        method, path = "GET" if body is None else "POST", f"/v1/{quote(name)}{operation}"
        return self._transport.wait(self._google.request(method, "cloudkms", path, body=body, repeatable=False))
