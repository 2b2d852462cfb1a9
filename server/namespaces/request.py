"""The request of the pipeline, which sees the whole ``Tenant``. Handlers see only their scopes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..access.requests.request import CoreRequest
from .tenant import Tenant

TenantRequest = CoreRequest[Tenant]

if TYPE_CHECKING:
    from ..access.logins.scope import TokenScope
    from ..access.requests.control_group import ApprovalScope
    from ..identity.grants.scope import GrantScope
    from ..identity.mfa.proof import ProofScope
    from ..identity.offboarding import OffboardingScope
    from ..identity.oidc.request import IssuerScope
    from ..identity.users import UserScope

    def _as_scopes(
        tenant: Tenant,
    ) -> tuple[ApprovalScope, GrantScope, IssuerScope, OffboardingScope, ProofScope, TokenScope, UserScope]:
        """Make mypy check that ``Tenant`` implements the handlers' scopes. The pipeline calls handlers by name."""
        return tenant, tenant, tenant, tenant, tenant, tenant, tenant
