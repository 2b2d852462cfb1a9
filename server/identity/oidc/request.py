"""What the OIDC routes need from a namespace. This is a ``Scope``, which is unrelated to OAuth's scopes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ...access.requests.request import CoreRequest
from ..scope import IdentityScope

if TYPE_CHECKING:
    from ...access.expiry.expiry import Expiry
    from ...access.policy import ACL
    from ...access.tokens.entry import TokenEntry


class IssuerScope(IdentityScope, Protocol):
    expiry: Expiry

    @property
    def active(self) -> bool: ...
    @property
    def api_addr(self) -> str: ...
    @property
    def public_url(self) -> str: ...
    async def acl(self, token: TokenEntry) -> ACL: ...


OidcRequest = CoreRequest[IssuerScope]
