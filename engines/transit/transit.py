"""Combines the routes of the other modules into the transit engine."""

from .backups import BackupRoutes
from .certificates import CertificateRoutes
from .config import ConfigRoutes
from .encryption_routes import CipherRoutes
from .exports import ExportRoutes
from .imports import ImportRoutes
from .key_agreement import AgreementRoutes
from .macs import MacRoutes
from .sign_routes import SignRoutes
from .tools import ToolRoutes
from .verify_routes import VerifyRoutes


class Transit(
    CipherRoutes, SignRoutes, VerifyRoutes, MacRoutes, ToolRoutes, CertificateRoutes, AgreementRoutes, ConfigRoutes,
    ImportRoutes, ExportRoutes, BackupRoutes,
):  # fmt: skip
    """Encrypt, decrypt, sign and verify data without storing it, with named keys that stay in the server.

    Keys have versions. After a rotation, the newest version encrypts, and the older versions can still decrypt.
    """

    # Applications often create their key whenever they start. That must not replace a damaged key, which a snapshot
    # could have restored.
    replaces_damaged_entries = False
