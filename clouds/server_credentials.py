"""Restricts the use of the server's ambient cloud credentials: those of its environment, pod or machine.

Secrets engines and auth methods fall back to them if their configuration has none. But anyone who can configure a mount
controls where its requests go and what they do. The ambient credentials are therefore sent only to the cloud that
issued them, and mounts outside the root namespace can use them only if the operator allows it.

Seals may send them to any endpoint in the server's configuration, because only the operator can change that.
"""

import os
from collections.abc import Callable, Mapping
from typing import Final, Literal
from urllib.parse import urlsplit

from ..common.errors import InvalidRequest
from .aws_hosts import is_service_host
from .azure_hosts import is_microsoft

NAMESPACES_SETTING = "namespaces_with_server_credentials"
"""The server setting that lists the namespaces whose mounts may use the ambient credentials."""

ANYWHERE: Final = "anywhere"
Permission = bool | Literal["anywhere"]
"""Whether a caller may use the ambient credentials. ANYWHERE, for seals, also lifts the restriction on URLs."""


def check_recipients(cloud: str, *urls: str, allowed: Permission) -> None:
    """Raise InvalidRequest unless the server's ambient credentials for ``cloud`` may be used for requests to ``urls``.

    For a mount, ``allowed`` is ``Context.server_credentials``.
    """
    if allowed == ANYWHERE:
        return
    if not allowed:
        raise InvalidRequest(
            f"outside the root namespace, credentials for {cloud} must be set in this configuration. The "
            f"server's own credentials are used only if the operator allows it with {NAMESPACES_SETTING}"
        )
    for url in urls:
        if not _URL_CHECKS[cloud](url):
            raise InvalidRequest(
                f"the server's own credentials for {cloud} are not sent to {url[:256]}, which is not an "
                f"address of {cloud}: set explicit credentials in this configuration"
            )


def _is_amazon(url: str) -> bool:
    """Return whether a URL is an AWS endpoint, public or in a VPC, or one that the operator set in the environment.

    See docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html.
    """
    overrides = {value.rstrip("/") for name, value in os.environ.items() if name.startswith("AWS_ENDPOINT_URL")}
    return url.rstrip("/") in overrides or (
        url.startswith("https://") and is_service_host("sts|iam|ec2|kms", _host(url))
    )


def _is_azure(url: str) -> bool:
    """Return whether a URL is an Azure endpoint, or the authority host that the operator set in the environment."""
    return url.rstrip("/") == os.environ.get("AZURE_AUTHORITY_HOST", "").rstrip("/") or is_microsoft(url)


def _is_google(url: str) -> bool:
    return url.startswith("https://") and _host(url).endswith(".googleapis.com")


def _host(url: str) -> str:
    """Return the host of a URL, with its port unless that is 443."""
    return urlsplit(url).netloc.lower().removesuffix(":443")


_URL_CHECKS: Mapping[str, Callable[[str], bool]] = {
    "AWS": _is_amazon, "Azure": _is_azure, "Google Cloud": _is_google,
}  # fmt: skip
