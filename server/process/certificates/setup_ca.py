"""Recognizes the root CA that ``caveau setup`` has created, in this release or an earlier one.

Only a CA of ``caveau setup -new-ca`` is marked. The name of a server's first CA proves nothing, because the guides and
the UI suggest the same one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

import orjson

from ...version_history import VERSIONS_KEY

if TYPE_CHECKING:
    from cryptography import x509

    from ...config import ServerConfig
    from ...namespaces.tenant import Tenant

REPLACEMENT_UNIT: Final = "caveau setup"
"""The organizational unit in the subject of a CA that has replaced the first one."""
_REQUEST: Final = "setup/authority"  # in cli/setup/caveau.hcl
_SUBJECT: Final = "CN=Home CA"
_BACKDATING_SECONDS: Final = 30, 86400  # depending on the release
_MAX_INITIALIZATION_SECONDS: Final = 60


def setup_mount_point(tenant: Tenant) -> str:
    """Return the path at which the setup has created its CA, or "" if this is not a home server."""
    return str(request_fields(tenant.current.config).get("path", "")).removesuffix("root/generate/internal")


def request_fields(config: ServerConfig) -> Mapping[str, Any]:
    """Return the fields of the request with which the setup's configuration creates its CA, or none."""
    return next((item.fields for item in config.first_requests if item.path == _REQUEST), {})


async def is_created_by_setup(tenant: Tenant, point: str, root: x509.Certificate) -> bool:
    """Return whether ``root``, an issuer of the mount at ``point``, is the setup's CA or a renewal of it."""
    fields = request_fields(tenant.current.config)
    if fields.get("path") != f"{point}root/generate/internal":
        return False
    if root.subject.rfc4514_string() != _SUBJECT:
        return any(part.rfc4514_string() == f"OU={REPLACEMENT_UNIT}" for part in root.subject)
    domains = _permitted_domains(root)
    if domains and domains == set(fields.get("data", {}).get("permitted_dns_domains", ())):
        return True
    # A CA of 0.1.0 has no name constraints, and a setup that restores a snapshot may configure other names. Such a
    # CA is as old as the storage. This test alone is not enough, because the version history can be incomplete.
    return any(
        abs(root.not_valid_before_utc.timestamp() + backdating - first["installed"]) <= _MAX_INITIALIZATION_SECONDS
        for first in orjson.loads(await tenant.store.get(VERSIONS_KEY) or b"[]")[:1]
        for backdating in _BACKDATING_SECONDS
    )


def _permitted_domains(root: x509.Certificate) -> set[str]:
    from cryptography import x509

    try:
        subtrees = root.extensions.get_extension_for_class(x509.NameConstraints).value.permitted_subtrees
    except x509.ExtensionNotFound:
        return set()
    return {subtree.value for subtree in subtrees or () if isinstance(subtree, x509.DNSName)}
