"""The server's own credentials for AWS: in its environment, of its IAM role, or in the files of Amazon's tools.

A pod gets those of its role from STS (IAM roles for service accounts in EKS) or from the agent of EKS Pod Identity, a
task from the agent of ECS, and an instance from its metadata service. Environment variables say which of them to ask,
and where. EKS and ECS set them.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from ...framework.clock import Clock, parse_rfc3339
from ...framework.http_client import DEFAULT_TIMEOUT_SECONDS, BaseHttpClient, TransportError
from ...framework.messages import NOTHING
from ..aws_hosts import sts_host
from . import files
from .signature import Credentials

METADATA = "AWS_EC2_METADATA_SERVICE_ENDPOINT"
"""The variable for the address of the metadata service. It has no default, so that nobody asks it by accident."""

_TOKEN_FILE = "AWS_WEB_IDENTITY_TOKEN_FILE"
_TASKS = "http://169.254.170.2"
"""The agent of ECS (docs.aws.amazon.com/sdkref/latest/guide/feature-container-credentials.html). It is asked only if
the environment has the path of the task's credentials."""

_RESERVE = 300  # seconds before the credentials expire in which they are replaced
_OF_FILE = 300  # seconds after which a file is read again
_OPTIONAL_SECONDS = 2.0  # for an answer that need not come
_XML = re.compile("<(AccessKeyId|SecretAccessKey|SessionToken|Expiration)>([^<]+)")

Temporary = tuple[Credentials, float]
"""Credentials, and until when to use them, in seconds since the epoch."""


class OwnCredentials:
    """Keeps them until shortly before they expire."""

    def __init__(
        self, *, region: str = "", metadata: str = "", files_first: bool = False, profile: str = "", file: str = "",
        pod_role: Mapping[str, str] = NOTHING,
    ) -> None:  # fmt: skip
        """``region``: that of the STS to ask. ``metadata``: the address of the metadata service. By default, both come
        from the environment. ``files_first``: whether files have priority over the role of a container or a machine, as
        in Amazon's tools. ``profile``, ``file``, ``pod_role``: settings with priority over all else. The last one has
        variables that EKS usually puts into the environment."""
        self._region, self._metadata, self._files_first = region, metadata, files_first
        self._profile, self._file, self._pod_role = profile, file, pod_role
        self._known: Temporary | None = None

    async def get(self, clock: Clock, http: BaseHttpClient) -> Credentials | None:
        """Return None if there are none. Raises ValueError if AWS gives none."""
        key, secret = os.environ.get("AWS_ACCESS_KEY_ID", ""), os.environ.get("AWS_SECRET_ACCESS_KEY", "")
        if key and secret and not (self._profile or _TOKEN_FILE in self._pod_role):
            return Credentials(key, secret, os.environ.get("AWS_SESSION_TOKEN", ""))
        if self._known is None or clock.time() >= self._known[1]:
            self._known = await self._find(clock.time(), http)
        return self._known and self._known[0]

    async def _find(self, now: float, http: BaseHttpClient) -> Temporary | None:
        known = {**os.environ, **self._pod_role} | ({METADATA: self._metadata} if self._metadata else {})
        if _TOKEN_FILE not in self._pod_role and (self._files_first or not has_role(known)):
            of_pod = bool(known.get(_TOKEN_FILE))
            found = await asyncio.to_thread(files.credentials, self._profile, self._file, access_keys=not of_pod)
            if found is not None:
                return found, now + _OF_FILE
        if file := known.get(_TOKEN_FILE):
            region = self._region or known.get("AWS_REGION") or known.get("AWS_DEFAULT_REGION", "")
            return await _of_service_account(http, region, await asyncio.to_thread(_text, file), known)
        if path := known.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"):
            return await _of_container(http, f"{_TASKS}/{path.lstrip('/')}")
        if url := known.get("AWS_CONTAINER_CREDENTIALS_FULL_URI"):
            return await _of_container(http, url)
        return await _of_instance(http, known[METADATA]) if known.get(METADATA) else None


def has_role(variables: Mapping[str, str]) -> bool:
    """Return whether environment variables name somebody to ask for the credentials of a role."""
    uris = (f"AWS_CONTAINER_CREDENTIALS_{kind}_URI" for kind in ("RELATIVE", "FULL"))
    return any(map(variables.get, (_TOKEN_FILE, METADATA, *uris)))


async def from_metadata(http: BaseHttpClient, address: str, path: str) -> str:
    """Read from the metadata service. Its version 2 does not reach into every container, but version 1 may do so.
    Raises ValueError."""
    url = f"{address if '://' in address else f'http://{address}'}".rstrip("/") + "/latest/"
    older = os.environ.get("AWS_EC2_METADATA_V1_DISABLED", "").lower() != "true"
    lifetime = {"X-aws-ec2-metadata-token-ttl-seconds": "60"}
    session = await _ask(http, "PUT", url + "api/token", lifetime, optional=older)
    return await _ask(http, "GET", url + path, {"X-aws-ec2-metadata-token": session} if session else {})


async def _ask(
    http: BaseHttpClient, method: str, url: str, headers: Mapping[str, str], body: bytes | None = None, *,
    optional: bool = False,
) -> str:  # fmt: skip
    """Return the text of an answer. ``optional``: whether it is empty if there is none. Raises ValueError."""
    try:
        seconds = _OPTIONAL_SECONDS if optional else DEFAULT_TIMEOUT_SECONDS
        response = await http.request(method, url, headers=headers, body=body, timeout=seconds)
    except TransportError as error:
        if optional:
            return ""
        raise ValueError(f"{url} cannot be asked for credentials: {error}") from None
    text = response.body.decode(errors="replace")
    if response.status == 200 or optional:
        return text if response.status == 200 else ""
    raise ValueError(f"{url} refused credentials with status {response.status}: {text[:300]}")


async def _of_service_account(http: BaseHttpClient, region: str, token: str, variables: Mapping[str, str]) -> Temporary:
    form = {
        "Action": "AssumeRoleWithWebIdentity",
        "Version": "2011-06-15",
        "RoleArn": variables.get("AWS_ROLE_ARN", ""),
        "RoleSessionName": variables.get("AWS_ROLE_SESSION_NAME") or "caveau",
        "WebIdentityToken": token,
    }
    headers = {"Accept": "application/json", "Content-Type": "application/x-www-form-urlencoded"}
    url = os.environ.get("AWS_ENDPOINT_URL_STS") or f"https://{sts_host(region)}"
    answer = await _ask(http, "POST", url, headers, urlencode(form).encode())
    return _temporary(answer, "AssumeRoleWithWebIdentityResponse", "AssumeRoleWithWebIdentityResult", "Credentials")


async def _of_container(http: BaseHttpClient, url: str) -> Temporary:
    """The credentials of a pod or a task."""
    file = os.environ.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    token = await asyncio.to_thread(_text, file) if file else os.environ.get("AWS_CONTAINER_AUTHORIZATION_TOKEN", "")
    return _temporary(await _ask(http, "GET", url, {"Authorization": token} if token else {}))


async def _of_instance(http: BaseHttpClient, metadata: str) -> Temporary:
    place = "meta-data/iam/security-credentials/"
    role = (await from_metadata(http, metadata, place)).strip().partition("\n")[0]
    return _temporary(await from_metadata(http, metadata, place + quote(role)))


def _text(file: str) -> str:
    try:
        return Path(file).read_text().strip()
    except (OSError, UnicodeDecodeError) as error:
        raise ValueError(f"the token for AWS cannot be read: {error}") from None


def _temporary(answer: str, *path: str) -> Temporary:
    """The credentials in an answer, which are in the object at ``path``. Other servers with an STS, such as MinIO,
    answer only in XML."""
    try:
        found: Any = dict(_XML.findall(answer)) or json.loads(answer)
        for name in path if "AccessKeyId" not in found else ():
            found = found[name]
        credentials = Credentials(
            found["AccessKeyId"], found["SecretAccessKey"], found.get("Token") or found["SessionToken"]
        )
        expires = found.get("Expiration") or 0.0  # STS answers with a number, and the others with a text
        return credentials, (parse_rfc3339(expires) if isinstance(expires, str) else float(expires)) - _RESERVE
    except (ValueError, KeyError, TypeError, AttributeError):
        raise ValueError("the answer of AWS has no credentials") from None
