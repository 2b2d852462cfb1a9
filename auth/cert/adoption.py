"""Migrates the certificate roles, configuration and CRLs of the ``cert`` auth method from Vault and OpenBao."""

from collections.abc import Mapping
from typing import Any

from ...framework import Engine
from ...framework.adoption import NewMount, OldMount, epoch_seconds, skip_on_error
from ..adoption import adopt_entry
from .certs import Config, Entry
from .crls import Crl

_RENAMED = {
    "Certificate": "certificate", "DisplayName": "display_name", "AllowedNames": "allowed_names",
    "AllowedCommonNames": "allowed_common_names", "AllowedDNSSANs": "allowed_dns_sans",
    "AllowedEmailSANs": "allowed_email_sans", "AllowedURISANs": "allowed_uri_sans",
    "AllowedOrganizationalUnits": "allowed_organizational_units", "AllowedOrganizations": "allowed_organizations",
    "RequiredExtensions": "required_extensions",
    "AllowedMetadataExtensions": "allowed_metadata_extensions", "OcspCaCertificates": "ocsp_ca_certificates",
    "OcspEnabled": "ocsp_enabled", "OcspServersOverride": "ocsp_servers_override", "OcspFailOpen": "ocsp_fail_open",
    "OcspQueryAllServers": "ocsp_query_all_servers", "OcspThisUpdateMaxAge": "ocsp_this_update_max_age",
    "OcspMaxRetries": "ocsp_max_retries",
}  # fmt: skip


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``cert`` auth method from Vault's storage (``old``) to ``new``."""
    await adopt_entry(
        old, new, "config", Config,
        convert=lambda config: {"ocsp_cache_size": config.get("ocsp_cache_size") or Config().ocsp_cache_size},
    )  # fmt: skip
    for key in old.keys("cert/"):
        await adopt_entry(
            old, new, key, Entry,
            path=f"certs/{key.removeprefix('cert/')}", renamed=_RENAMED, durations=("ocsp_this_update_max_age",),
            ignored=("Name",),
        )  # fmt: skip
    for key in old.keys("crls/"):
        with skip_on_error(new, key):
            await new.put(f"crl/{key.removeprefix('crls/')}", _convert_crl(old.json(key)).dump())


def _convert_crl(old: Mapping[str, Any]) -> Crl:
    """Convert a CRL entry of the old server, which stores only the revoked serial numbers and the distribution
    point.
    """
    source = old.get("cdp") or {}
    return Crl(frozenset(old.get("serials") or ()), source.get("url") or "", epoch_seconds(source.get("valid_until")))
