"""The server's own credentials for clouds: those in its environment, and of its pod or machine.

Engines and auth methods use them if their configuration has none. But everybody who may configure a mount decides where
its requests go and what they are about. Therefore the server's own credentials go only to the cloud that they are for,
and mounts outside the root namespace get them only if the operator allows it.

The seals send them wherever the server's configuration says, because only its operator can change that.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Final, Literal
from urllib.parse import urlsplit

from ..framework.errors import InvalidRequest
from .aws_hosts import is_host_of
from .azure_hosts import is_microsoft

ALLOWED_IN = "namespaces_with_server_credentials"
"""The directive of the server's configuration with the namespaces whose mounts may use them."""

ANYWHERE: Final = "anywhere"
Permission = bool | Literal["anywhere"]
"""Whether somebody may use them at all, and ANYWHERE for the seals."""


def check_recipients(cloud: str, *urls: str, allowed: Permission) -> None:
    """Raise InvalidRequest unless the server's own credentials for ``cloud`` may be used for requests to ``urls``.

    ``allowed``: for a mount, ``Context.server_credentials``.
    """
    if allowed == ANYWHERE:
        return
    if not allowed:
        raise InvalidRequest(
            f"outside the root namespace, credentials for {cloud} must be set in this configuration. The server's own"
            f" are only used if its operator allows it: {ALLOWED_IN}"
        )
    for url in urls:
        if not _IS_OWN[cloud](url):
            raise InvalidRequest(
                f"the server's own credentials for {cloud} are not sent to {url[:256]}, which is not an address of"
                f" {cloud}: set others in this configuration"
            )


def _is_amazon(url: str) -> bool:
    """Return whether AWS answers at this URL, perhaps through an endpoint in a VPC, or what the operator uses instead
    (docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html)."""
    given = {value.rstrip("/") for name, value in os.environ.items() if name.startswith("AWS_ENDPOINT_URL")}
    return url.rstrip("/") in given or (url.startswith("https://") and is_host_of("sts|iam|ec2|kms", _host(url)))


def _is_azure(url: str) -> bool:
    """Return whether Azure answers at this URL, or what the operator uses instead."""
    return url.rstrip("/") == os.environ.get("AZURE_AUTHORITY_HOST", "").rstrip("/") or is_microsoft(url)


def _is_google(url: str) -> bool:
    return url.startswith("https://") and _host(url).endswith(".googleapis.com")


def _host(url: str) -> str:
    """Return the host of a URL, with its port unless that is 443."""
    return urlsplit(url).netloc.lower().removesuffix(":443")


_IS_OWN: Mapping[str, Callable[[str], bool]] = {
    "AWS": _is_amazon, "Azure": _is_azure, "Google Cloud": _is_google,
}  # fmt: skip
