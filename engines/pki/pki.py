"""The PKI engine, composed of classes with routes. Each of them has its own module."""

from collections.abc import Mapping
from typing import Any, override

from ...framework.repair import RepairRules
from ...framework.toolkit.expiry import EXPIRY_PREFIX
from .acme import AcmeRoutes
from .cel import CelRoutes
from .certs import CertRoutes
from .crl_routes import CrlRoutes
from .imports import ImportRoutes
from .intermediates import IntermediateRoutes
from .issue_routes import IssueRoutes
from .issuers import IssuerRoutes
from .keys import KeyRoutes
from .machine_certificates import MachineIssuance
from .ocsp import OcspRoutes
from .resigning import ResigningRoutes
from .revocations import RevocationRoutes
from .roles import RoleRoutes
from .roots import RootRoutes
from .store import CERTIFICATES
from .tidy import TidyRoutes
from .urls import UrlRoutes


class Pki(
    IssueRoutes, RoleRoutes, RootRoutes, IntermediateRoutes, IssuerRoutes, KeyRoutes, ImportRoutes, RevocationRoutes,
    CrlRoutes, OcspRoutes, CertRoutes, UrlRoutes, ResigningRoutes, AcmeRoutes, TidyRoutes, CelRoutes, MachineIssuance,
):  # fmt: skip
    """Issue X.509 certificates and publish their revocation status.

    A mount has one or more issuers, each with a key that stays in the server, and roles, which define the certificates
    that clients may request.
    """

    repair_rules = RepairRules(data=(CERTIFICATES, EXPIRY_PREFIX))

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert the type and internal data of a Vault PKI lease during migration. Returns None for other types."""
        return ("certificate", {"serial_number": internal["serial_number"]}) if secret_type == "pki" else None
