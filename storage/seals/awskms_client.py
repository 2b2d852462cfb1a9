"""A client for AWS Key Management Service (docs.aws.amazon.com/kms/latest/APIReference)."""

import os
from collections.abc import Mapping
from functools import partial
from hashlib import sha256
from typing import Any
from urllib.parse import urlsplit

import orjson

from ...clouds.aws import files
from ...clouds.aws.api import get_ambient_credentials
from ...clouds.aws.config import normalize_url
from ...clouds.aws.identity import AmbientCredentials
from ...clouds.aws.signature import Credentials, sign_request
from ...clouds.aws_hosts import regional_host
from ...clouds.server_credentials import Permission, check_recipients
from ...common.clock import SystemClock
from ...common.errors import InvalidRequest, StoreError
from ...framework.clients.http_client import TransportError
from ...framework.clients.retries import AwsRetries
from ...framework.formats.jsontext import parse_object
from ...framework.messages import NOTHING
from . import rest
from .kms import REQUEST_SECONDS

_DEFAULT_REGION = "us-east-1"
_METADATA_URL = "http://169.254.169.254"


class AwsKmsError(StoreError):
    """AWS KMS returned an error. ``code`` is the error's name."""

    def __init__(self, code: str, reason: str) -> None:
        super().__init__(f"AWS KMS returned {code}: {reason}")
        self.code = code


class AwsKms:
    """A blocking client for AWS KMS, for use in worker threads."""

    def __init__(
        self, transport: rest.Transport, *, server_credentials: Permission, region: str = "", endpoint: str = "",
        access_key: str = "", secret_key: str = "", session_token: str = "", credentials_file: str = "",
        profile: str = "", pod_role: Mapping[str, str] = NOTHING, seconds: float = REQUEST_SECONDS,
    ) -> None:  # fmt: skip
        """Configure the client. Without an ``access_key``, the server's own AWS credentials are used.

        See ``AmbientCredentials`` for ``credentials_file``, ``profile`` and ``pod_role``. ``seconds`` is the request
        timeout. Raises InvalidRequest if a setting is invalid.
        """
        if bool(access_key) != bool(secret_key):
            raise InvalidRequest(
                "access_key and secret_key must be set together, in the configuration or in the environment"
            )
        if not access_key:
            check_recipients("AWS", *filter(None, [endpoint]), allowed=server_credentials)
        try:
            self._region, self._url = _resolve_endpoint(
                region, normalize_url(endpoint), files.load_profile(profile, credentials_file)
            )
        except ValueError as error:
            raise InvalidRequest(str(error)) from None
        self._static_credentials = Credentials(access_key, secret_key, session_token) if access_key else None
        metadata_disabled = os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true"
        self._server_credentials = AmbientCredentials(
            metadata=os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT")
            or ("" if metadata_disabled else _METADATA_URL),
            files_first=True,
            profile=profile,
            file=credentials_file,
            pod_role=pod_role,
        )
        self._allowed, self._timeout = server_credentials, seconds
        self._transport, self._http = transport, transport.create_client("AWS_CA_BUNDLE")

    def call(self, operation: str, **body: Any) -> rest.JsonResponse:
        """Call a KMS operation, such as ``Encrypt``, and return the response. Binary data is in base64.

        Raises AwsKmsError if AWS KMS returns an error, and StoreError if there is no valid response.
        """
        return self._transport.wait(self._request(operation, orjson.dumps(body)))

    async def _request(self, operation: str, body: bytes) -> rest.JsonResponse:
        """Sign and send a request, and return the decoded response."""
        clock, url_parts = SystemClock(), urlsplit(self._url)
        credentials = self._static_credentials or await get_ambient_credentials(
            self._server_credentials, clock, self._http, self._url, allowed=self._allowed
        )
        target = f"TrentService.{operation}"
        headers = {"host": url_parts.netloc, "content-type": "application/x-amz-json-1.1", "x-amz-target": target}
        signed_headers = sign_request(
            credentials,
            self._region,
            clock.time(),
            "POST",
            url_parts.path,
            {},
            headers,
            sha256(body).hexdigest(),
            "kms",
        )
        try:
            response = await self._http.request(
                "POST", self._url, headers=signed_headers, body=body, timeout=self._timeout,
                retries=partial(AwsRetries, repeatable=False),
            )  # fmt: skip
        except TransportError as error:
            raise StoreError(f"AWS KMS cannot be reached: {error}") from None
        result = parse_object(response.body)
        if result is None:
            raise StoreError(f"AWS KMS returned status {response.status} without a JSON object")
        if response.status != 200:
            code, reason = result.get("__type"), result.get("message") or result.get("Message")
            # The lines after the first one repeat the request, including its session token
            raise AwsKmsError(str(code).rpartition("#")[2], str(reason).partition("\n")[0])
        return result


def _resolve_endpoint(region: str, endpoint: str, profile: Mapping[str, str]) -> tuple[str, str]:
    """Return the region and URL of AWS KMS, taking missing values from the environment or the AWS profile.

    See docs.aws.amazon.com/sdkref/latest/guide/settings-reference.html.
    """

    def setting(name: str) -> str:
        return os.environ.get(f"AWS_{name.upper()}") or profile.get(name, "")

    region = region or setting("region") or os.environ.get("AWS_DEFAULT_REGION") or _DEFAULT_REGION
    resolved = endpoint or setting("endpoint_url_kms") or setting("endpoint_url")
    if not resolved:
        fips, dual_stack = (setting(f"use_{name}_endpoint").lower() == "true" for name in ("fips", "dualstack"))
        resolved = f"https://{regional_host('kms-fips' if fips else 'kms', region, dual_stack=dual_stack)}"
    return region, resolved.rstrip("/") + "/"
