"""Records which CA is that of ``caveau setup``. The mount stores it, and ``caveau setup -new-ca`` replaces it there.

Until then, it has to be recognized, once: at the first start of a new server, or after an upgrade from 0.11.0 or
earlier. The name of a server's first CA proves nothing, because the guides and the UI suggest the same one.
"""

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

import orjson

from ....framework.storage import View
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.prefix import PrefixView
from ...mounts.layout import LISTENER_CERTIFICATES
from ...version_history import VERSIONS_KEY

if TYPE_CHECKING:
    from cryptography import x509

    from ....engines.pki.authorities import Issuer
    from ....engines.pki.store import Store
    from ...config import ServerConfig
    from ...mounts.mounts import Mount
    from ...namespaces.tenant import Tenant

_REPLACEMENT_SUBJECT: Final = re.compile(r"CN=Home CA [\d-]{10} [0-9a-f]{4},OU=caveau setup")  # up to 0.11.0
_REQUEST: Final = "setup/authority"  # in installer/caveau.hcl
_SUBJECT: Final = "CN=Home CA"
_BACKDATING_SECONDS: Final = 30, 86400  # depending on the release
_MAX_INITIALIZATION_SECONDS: Final = 60


def setup_mount_point(tenant: Tenant) -> str:
    """Return the path at which the setup has created its CA, or "" if this is not a home server."""
    return str(request_fields(tenant.current.config).get("path", "")).removesuffix("root/generate/internal")


def request_fields(config: ServerConfig) -> Mapping[str, Any]:
    """Return the fields of the request with which the setup's configuration creates its CA, or none."""
    return next((item.fields for item in config.first_requests if item.path == _REQUEST), {})


async def setup_issuer(tenant: Tenant, mount: Mount) -> Issuer | None:
    """Return the setup's CA if it is in this mount, on the active node. Raises StoreError."""
    fields = request_fields(tenant.current.config)
    if fields.get("path") != f"{mount.point}root/generate/internal":
        return None
    from ....engines.pki.store import SETUP_CA, Store  # a server without a PKI mount does not load it

    if not isinstance(engine := mount.engine, Store):
        return None

    async def record(storage: View) -> None:
        if await storage.get(SETUP_CA) is None and (issuer := await _trusted_issuer(tenant, engine, storage)):
            is_own = await _is_created_by_setup(tenant, fields, issuer.certificate)
            engine.save_setup_issuer(storage, issuer.id if is_own else "")

    await engine.transact(record)
    return await engine.setup_issuer(PrefixView(tenant.store, mount.prefix))


async def _trusted_issuer(tenant: Tenant, engine: Store, storage: View) -> Issuer | None:
    """Return the issuer of the listener's latest certificate, which the clients trust, or else the default issuer."""
    from .pair import CertificatePair

    authorities, view = await engine.authorities(storage), IntactView(tenant.store)
    pems = [await view.get(LISTENER_CERTIFICATES + name) for name in await view.list(LISTENER_CERTIFICATES)]
    certificates = [CertificatePair(pem).certificate for pem in pems if pem]
    latest = max(certificates, key=lambda certificate: certificate.not_valid_before_utc, default=None)
    signers = [each for each in authorities.issuers_of_certificate(latest) if not each.revoked] if latest else []
    default = authorities.issuer("default")
    return default if default in signers else max(signers, key=lambda issuer: issuer.expires_at, default=default)


async def _is_created_by_setup(tenant: Tenant, fields: Mapping[str, Any], root: x509.Certificate) -> bool:
    if root.issuer != root.subject:
        return False
    if root.subject.rfc4514_string() != _SUBJECT:
        return bool(_REPLACEMENT_SUBJECT.fullmatch(root.subject.rfc4514_string()))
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
