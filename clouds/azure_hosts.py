"""The host names of Microsoft's services in each Azure cloud."""

from collections.abc import Mapping
from urllib.parse import urlsplit

from ..common.errors import InvalidRequest
from ..common.records import record_class


@record_class(frozen=True, slots=True)
class Cloud:
    """The hosts of an Azure cloud.

    ``login`` is the identity platform (Entra ID), ``management`` is Resource Manager, and ``key_vault`` is the domain
    of key vaults.
    """

    login: str
    management: str
    graph: str
    key_vault: str


PUBLIC = Cloud("login.microsoftonline.com", "management.azure.com", "graph.microsoft.com", "vault.azure.net")
_GOVERNMENT = Cloud(
    "login.microsoftonline.us", "management.usgovcloudapi.net", "graph.microsoft.us", "vault.usgovcloudapi.net"
)
_CHINA = Cloud(
    "login.partner.microsoftonline.cn", "management.chinacloudapi.cn", "microsoftgraph.chinacloudapi.cn",
    "vault.azure.cn",
)  # fmt: skip
_CLOUDS: Mapping[str, Cloud] = {
    "": PUBLIC, "AZUREPUBLICCLOUD": PUBLIC, "AZURECHINACLOUD": _CHINA,
    "AZUREUSGOVERNMENTCLOUD": _GOVERNMENT, "AZUREUSGOVERNMENT": _GOVERNMENT, "AZUREGOVERNMENTCLOUD": _GOVERNMENT,
}  # fmt: skip
"""The clouds, by their current and former names in Microsoft's SDKs."""

MICROSOFT_URLS = frozenset(
    f"https://{host}" for cloud in _CLOUDS.values() for host in (cloud.login, cloud.management, cloud.graph)
)

KEY_VAULT_DOMAINS = frozenset(cloud.key_vault for cloud in _CLOUDS.values()) | {"managedhsm.azure.net"}
"""The domains of key vaults and Managed HSMs, whose hosts belong to Microsoft, too."""


def get_cloud(name: str) -> Cloud:
    """Return the cloud named by the ``environment`` setting. Raises InvalidRequest if it is unknown."""
    hosts = _CLOUDS.get(name.upper())
    if hosts is None:
        raise InvalidRequest("environment must be AzurePublicCloud, AzureUSGovernmentCloud or AzureChinaCloud")
    return hosts


def is_microsoft(url: str) -> bool:
    """Return whether a URL belongs to an Azure service: Entra ID, Resource Manager, Graph or a key vault."""
    parts = urlsplit(url)
    if parts.scheme == "https" and parts.netloc.partition(".")[2] in KEY_VAULT_DOMAINS:
        return True
    return f"{parts.scheme}://{parts.netloc}" in MICROSOFT_URLS
