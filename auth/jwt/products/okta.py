"""Okta, whose tokens silently truncate the group list of users who are in many groups."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import urlsplit

from ....framework import Field
from ....framework.clock import Clock
from ....framework.errors import InvalidRequest
from ....framework.regex import Regex, RegexError
from ....framework.server_files import ServerFiles
from ....framework.wire import LINE
from ...okta.api import ApiError, Refused
from ...okta.api import Okta as Api
from ..claims import Claims, find, user
from .product import Product, Settings, with_groups

if TYPE_CHECKING:
    from ..config import Config
    from ..roles import Role


class OktaSettings(Settings):
    fetch_groups: Annotated[bool, Field("Whether to get the groups from Okta's API if the token may lack some.")] = (
        False
    )
    org_url: Annotated[str, Field("URL of the organization, if it is not at the host of oidc_discovery_url.")] = ""
    api_token: Annotated[str, Field("API token of Okta, to read the groups of users.", LINE, sensitive=True)] = ""
    user_id_claim: Annotated[str, Field("Claim with the user's id or name at Okta, if it is not user_claim.")] = ""
    groups_cap: Annotated[int, Field("Tokens with at least this number of groups may lack some.")] = 100
    groups_filter: Annotated[str, Field("Regular expression: only groups whose names match it count.")] = ""


class Okta(Product):
    settings = OktaSettings

    def __init__(self, config: Config, trusted: str, clock: Clock, files: ServerFiles) -> None:
        super().__init__(config, trusted, clock, files)
        options = self.given
        org_url = urlsplit(options.org_url or config.oidc_discovery_url)
        if options.fetch_groups and not options.api_token:
            raise InvalidRequest("invalid provider_config: fetch_groups needs api_token")
        # This host receives the API token.
        if options.fetch_groups and not (org_url.scheme == "https" and org_url.hostname):
            raise InvalidRequest("invalid provider_config: fetch_groups needs an org_url that begins with https://")
        # A stored filter that RE2 rejects makes logins fail until it is rewritten. Keeping all groups would grant more
        # policies, and dropping all of them would skip the deny rules and MFA requirements of groups.
        try:
            self._groups_filter = Regex(options.groups_filter) if options.groups_filter else None
        except RegexError as error:
            raise InvalidRequest(f"invalid provider_config: groups_filter: {error}") from None
        self._api = Api(self.client, f"https://{org_url.netloc}", options.api_token)

    async def complete(self, claims: Claims, role: Role, access_token: str, document: Mapping[str, Any]) -> Claims:
        if not role.groups_claim:
            return claims
        groups = find(claims, role.groups_claim)
        complete = isinstance(groups, list) and len(groups) < self.given.groups_cap
        if self.given.fetch_groups and not complete:
            groups = await self._groups(claims, role)
        elif not (self.given.groups_filter and isinstance(groups, list)):
            return claims
        if self._groups_filter is not None:
            groups = [group for group in groups if not isinstance(group, str) or self._groups_filter.matches(group)]
        return with_groups(claims, role, groups)

    async def _groups(self, claims: Claims, role: Role) -> list[str]:
        """Fetch the names of all of the user's groups from Okta. Raises InvalidRequest on failure."""
        name = self.given.user_id_claim
        member = user(claims, name or role.user_claim, pointer=role.user_claim_json_pointer and not name)
        try:
            return await self._api.groups(member)
        except (ApiError, Refused) as error:
            raise InvalidRequest(f"failed to fetch groups: {error}") from None
