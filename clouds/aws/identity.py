"""The server's ambient AWS credentials: from its environment, its IAM role, or the shared config files.

A pod gets its role's credentials from STS (IAM roles for service accounts in EKS) or from the EKS Pod Identity agent,
an ECS task from the ECS agent, and an EC2 instance from its metadata service (IMDS). Environment variables, which EKS
and ECS set, select the source and its address.
"""

import asyncio
import json
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from ...common.clock import Clock, parse_rfc3339
from ...framework.clients.http_client import DEFAULT_TIMEOUT_SECONDS, BaseHttpClient, TransportError
from ...framework.messages import NOTHING
from ..aws_hosts import sts_host
from . import files
from .signature import Credentials

METADATA_VARIABLE = "AWS_EC2_METADATA_SERVICE_ENDPOINT"
"""The variable with the address of the metadata service. There is no default, so it is never queried by accident."""

_TOKEN_FILE_VARIABLE = "AWS_WEB_IDENTITY_TOKEN_FILE"
_ECS_AGENT_URL = "http://169.254.170.2"
"""The ECS agent (docs.aws.amazon.com/sdkref/latest/guide/feature-container-credentials.html). It is queried only if the
environment has the path of the task's credentials."""

_EXPIRY_MARGIN_SECONDS = 300  # Credentials are refreshed this long before they expire.
_FILE_CACHE_SECONDS = 300  # How long credentials from a file are cached.
_OPTIONAL_TIMEOUT_SECONDS = 2.0  # For requests that are allowed to fail.
_XML_FIELD = re.compile("<(AccessKeyId|SecretAccessKey|SessionToken|Expiration)>([^<]+)")

ExpiringCredentials = tuple[Credentials, float]
"""Credentials, and the Unix time at which to refresh them."""


class AmbientCredentials:
    """Finds the server's ambient AWS credentials, and caches them until shortly before they expire."""

    def __init__(
        self, *, region: str = "", metadata: str = "", files_first: bool = False, profile: str = "", file: str = "",
        pod_role: Mapping[str, str] = NOTHING,
    ) -> None:  # fmt: skip
        """Configure the credential chain.

        ``region`` selects the STS endpoint, and ``metadata`` is the address of the metadata service; both default to
        the environment. ``files_first`` gives the shared config files precedence over a container or instance role, as
        in Amazon's tools. ``profile``, ``file`` and ``pod_role`` override all other sources. ``pod_role`` holds the
        variables that EKS normally sets in the environment.
        """
        self._region, self._metadata, self._files_first = region, metadata, files_first
        self._profile, self._file, self._pod_role = profile, file, pod_role
        self._cached: ExpiringCredentials | None = None
        self._resolved_at = 0.0

    async def get(self, clock: Clock, http: BaseHttpClient) -> Credentials | None:
        """Return the credentials, or None if there is no source. Raises ValueError if a source fails to provide
        them.
        """
        key, secret = os.environ.get("AWS_ACCESS_KEY_ID", ""), os.environ.get("AWS_SECRET_ACCESS_KEY", "")
        if key and secret and not (self._profile or _TOKEN_FILE_VARIABLE in self._pod_role):
            return Credentials(key, secret, os.environ.get("AWS_SESSION_TOKEN", ""))
        if self._cached is None or not self._resolved_at <= clock.time() < self._cached[1]:
            self._resolved_at = clock.time()
            self._cached = await self._resolve(self._resolved_at, http)
        return self._cached and self._cached[0]

    async def _resolve(self, now: float, http: BaseHttpClient) -> ExpiringCredentials | None:
        """Fetch credentials from the first available source: files, web identity, container agent or metadata
        service.
        """
        variables = {**os.environ, **self._pod_role} | ({METADATA_VARIABLE: self._metadata} if self._metadata else {})
        if _TOKEN_FILE_VARIABLE not in self._pod_role and (self._files_first or not has_role(variables)):
            has_web_identity = bool(variables.get(_TOKEN_FILE_VARIABLE))
            credentials = await asyncio.to_thread(
                files.load_credentials, self._profile, self._file, access_keys=not has_web_identity
            )
            if credentials is not None:
                return credentials, now + _FILE_CACHE_SECONDS
        if file := variables.get(_TOKEN_FILE_VARIABLE):
            region = self._region or variables.get("AWS_REGION") or variables.get("AWS_DEFAULT_REGION", "")
            return await _assume_web_identity(http, region, await asyncio.to_thread(_read_token_file, file), variables)
        if path := variables.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"):
            return await _fetch_from_container(http, f"{_ECS_AGENT_URL}/{path.lstrip('/')}")
        if url := variables.get("AWS_CONTAINER_CREDENTIALS_FULL_URI"):
            return await _fetch_from_container(http, url)
        return (
            await _fetch_from_instance(http, variables[METADATA_VARIABLE]) if variables.get(METADATA_VARIABLE) else None
        )


def has_role(variables: Mapping[str, str]) -> bool:
    """Return whether the environment variables name a source of IAM role credentials."""
    uris = (f"AWS_CONTAINER_CREDENTIALS_{kind}_URI" for kind in ("RELATIVE", "FULL"))
    return any(map(variables.get, (_TOKEN_FILE_VARIABLE, METADATA_VARIABLE, *uris)))


async def read_metadata(http: BaseHttpClient, address: str, path: str) -> str:
    """Read a path from the instance metadata service. Raises ValueError on failure.

    Falls back to IMDSv1 unless that is disabled, because IMDSv2 is not reachable from every container.
    """
    url = f"{address if '://' in address else f'http://{address}'}".rstrip("/") + "/latest/"
    allow_v1 = os.environ.get("AWS_EC2_METADATA_V1_DISABLED", "").lower() != "true"
    ttl_header = {"X-aws-ec2-metadata-token-ttl-seconds": "60"}
    session = await _request_text(http, "PUT", url + "api/token", ttl_header, optional=allow_v1)
    return await _request_text(http, "GET", url + path, {"X-aws-ec2-metadata-token": session} if session else {})


async def _request_text(
    http: BaseHttpClient, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None, *,
    optional: bool = False,
) -> str:  # fmt: skip
    """Send a request and return the response body as text.

    On failure, raises ValueError, or returns an empty string if the request is ``optional``.
    """
    try:
        seconds = _OPTIONAL_TIMEOUT_SECONDS if optional else DEFAULT_TIMEOUT_SECONDS
        response = await http.request(method, url, headers=headers, body=body, timeout=seconds)
    except TransportError as error:
        if optional:
            return ""
        raise ValueError(f"failed to request credentials from {url}: {error}") from None
    text = response.body.decode(errors="replace")
    if response.status == 200 or optional:
        return text if response.status == 200 else ""
    raise ValueError(f"{url} rejected the credentials request with status {response.status}: {text[:300]}")


async def _assume_web_identity(
    http: BaseHttpClient, region: str, token: str, variables: Mapping[str, str]
) -> ExpiringCredentials:
    """Exchange a service account token for role credentials with ``AssumeRoleWithWebIdentity``."""
    form = {
        "Action": "AssumeRoleWithWebIdentity",
        "Version": "2011-06-15",
        "RoleArn": variables.get("AWS_ROLE_ARN", ""),
        "RoleSessionName": variables.get("AWS_ROLE_SESSION_NAME") or "caveau",
        "WebIdentityToken": token,
    }
    headers = {"Accept": "application/json", "Content-Type": "application/x-www-form-urlencoded"}
    url = os.environ.get("AWS_ENDPOINT_URL_STS") or f"https://{sts_host(region)}"
    response = await _request_text(http, "POST", url, headers, urlencode(form).encode())
    return _parse_credentials(
        response, "AssumeRoleWithWebIdentityResponse", "AssumeRoleWithWebIdentityResult", "Credentials"
    )


async def _fetch_from_container(http: BaseHttpClient, url: str) -> ExpiringCredentials:
    """Fetch the credentials of an EKS pod or ECS task from the container credentials endpoint."""
    file = os.environ.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    token = (
        await asyncio.to_thread(_read_token_file, file)
        if file
        else os.environ.get("AWS_CONTAINER_AUTHORIZATION_TOKEN", "")
    )
    return _parse_credentials(await _request_text(http, "GET", url, {"Authorization": token} if token else {}))


async def _fetch_from_instance(http: BaseHttpClient, metadata: str) -> ExpiringCredentials:
    """Fetch the credentials of the EC2 instance's role from the metadata service."""
    path = "meta-data/iam/security-credentials/"
    role = (await read_metadata(http, metadata, path)).strip().partition("\n")[0]
    return _parse_credentials(await read_metadata(http, metadata, path + quote(role)))


def _read_token_file(file: str) -> str:
    """Return the token in ``file`` without surrounding whitespace. Raises ValueError if the file cannot be read."""
    try:
        return Path(file).read_text().strip()
    except (OSError, UnicodeDecodeError) as error:
        raise ValueError(f"the token for AWS cannot be read: {error}") from None


def _parse_credentials(response: str, *path: str) -> ExpiringCredentials:
    """Parse the credentials in the JSON object at ``path``, and return them with the time to refresh them.

    XML is accepted too, since other STS implementations, such as MinIO, return nothing else.
    """
    try:
        fields: Any = dict(_XML_FIELD.findall(response)) or json.loads(response)
        for name in path if "AccessKeyId" not in fields else ():
            fields = fields[name]
        credentials = Credentials(
            fields["AccessKeyId"], fields["SecretAccessKey"], fields.get("Token") or fields["SessionToken"]
        )
        expires = fields.get("Expiration") or 0.0  # STS returns a number, and the other sources a string.
        return credentials, (
            parse_rfc3339(expires) if isinstance(expires, str) else float(expires)
        ) - _EXPIRY_MARGIN_SECONDS
    except ValueError, KeyError, TypeError, AttributeError:
        raise ValueError("the AWS response contains no credentials") from None
