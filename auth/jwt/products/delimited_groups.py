"""Providers that send all group names in a single delimited string."""

from collections.abc import Mapping
from typing import Any, ClassVar, override

from ..claims import Claims, find_claim
from .base import ProviderHandler, RoleClaims, with_groups


class IbmIsam(ProviderHandler):
    """IBM Security Access Manager, which separates group names with spaces."""

    separator: ClassVar[str | None] = None

    @override
    async def enrich_claims(
        self, claims: Claims, role: RoleClaims, access_token: str, document: Mapping[str, Any]
    ) -> Claims:
        """Return the claims with the role's groups claim split into a list of names. They are unchanged if that claim
        is not a string.
        """
        groups = find_claim(claims, role.groups_claim) if role.groups_claim else None
        if not isinstance(groups, str):
            return claims
        return with_groups(claims, role, [name for part in groups.split(self.separator) if (name := part.strip())])


class SecureAuth(IbmIsam):
    """SecureAuth, which separates group names with commas."""

    separator = ","
