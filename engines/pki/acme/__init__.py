"""ACME (RFC 8555): clients such as certbot, lego and Caddy get certificates from this mount without a token.

``exchange`` checks the signature (``jws``) and nonce (``nonces``) of each request, and reports errors (``problems``).
Each resource has its own module: ``directory``, ``accounts``, ``eab``, ``orders``, ``authorizations``, ``finalize``,
``revocation``, ``renewal``. ``records`` defines what is stored. ``validation`` validates challenges in the background,
``challenges`` implements each type of challenge, and ``network`` decides which addresses the server may connect to.
``cleanup`` removes unused accounts for ``tidy``, and administrators see and revoke accounts with ``management``.
"""

from .accounts import AccountRoutes
from .authorizations import AuthorizationRoutes
from .cleanup import AcmeTidy
from .directory import DirectoryRoutes
from .eab import EabRoutes
from .finalize import FinalizeRoutes
from .management import ManagementRoutes
from .renewal import RenewalRoutes
from .revocation import RevocationRoutes


class AcmeRoutes(
    DirectoryRoutes,
    AccountRoutes,
    EabRoutes,
    AuthorizationRoutes,
    FinalizeRoutes,
    RevocationRoutes,
    RenewalRoutes,
    ManagementRoutes,
    AcmeTidy,
):
    """All routes of ACME, and those of its settings."""


__all__ = ["AcmeRoutes"]
