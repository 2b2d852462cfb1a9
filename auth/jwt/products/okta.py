"""Okta, whose tokens silently truncate the group list of users who are in many groups."""

from collections.abc import Callable, Mapping
from typing import Annotated, Any, override
from urllib.parse import urlsplit

from ....common.clock import Clock
from ....common.errors import InvalidRequest
from ....common.formats.regex import Regex, RegexError, compile_legacy
from ....framework import Field
from ....framework.server_files import ServerFiles
from ....framework.wire import LINE
from ...okta.api import ApiError, CredentialsRejected
from ...okta.api import Okta as Api
from ..claims import Claims, find_claim, get_user
from .base import IssuerConfig, ProviderHandler, RoleClaims, Settings, with_groups


class OktaSettings(Settings):
    fetch_groups: Annotated[
        bool, Field("If true, fetch the groups from the Okta API when the token's group list may be truncated.")
    ] = False
    org_url: Annotated[str, Field("URL of the organization, if it is not at the host of oidc_discovery_url.")] = ""
    api_token: Annotated[str, Field("API token of Okta, to read the groups of users.", LINE, sensitive=True)] = ""
    user_id_claim: Annotated[str, Field("Claim that contains the user's Okta ID or name. Defaults to user_claim.")] = ""
    groups_cap: Annotated[int, Field("Number of groups at which a token's group list is assumed to be truncated.")] = (
        100
    )
    groups_filter: Annotated[str, Field("Regular expression that group names must match to be included.")] = ""


class Okta(ProviderHandler):
    settings = OktaSettings

    def __init__(self, config: IssuerConfig, ca_pem: str, clock: Clock, files: ServerFiles) -> None:
        super().__init__(config, ca_pem, clock, files)
        options = self.options
        org_url = urlsplit(options.org_url or config.oidc_discovery_url)
        if options.fetch_groups and not options.api_token:
            raise InvalidRequest("invalid provider_config: fetch_groups needs api_token")
        # This host receives the API token.
        if options.fetch_groups and not (org_url.scheme == "https" and org_url.hostname):
            raise InvalidRequest("invalid provider_config: fetch_groups needs an org_url that begins with https://")
        self._filter_problem = ""
        self._group_matches: Callable[[str], object] = lambda group: True
        if options.groups_filter:
            self._compile_filter(options.groups_filter)
        self._api = Api(self.client, f"https://{org_url.netloc}", options.api_token)

    def _compile_filter(self, pattern: str) -> None:
        """Compile ``groups_filter``. If RE2 rejects it, so does ``check_new_config``."""
        try:
            self._group_matches = Regex(pattern).matches
        except RegexError as error:
            self._filter_problem = f"invalid provider_config: groups_filter: {error}"
            self._group_matches = self._matches_legacy_filter

    def _matches_legacy_filter(self, group: str) -> bool:
        """Match ``group`` against a stored filter in Python's syntax. Raises InvalidRequest if the filter is invalid.

        Such a filter keeps its meaning, or an upgrade would lock out all users of the mount. It only sees group names
        from Okta, after the token's signature has been verified. It is compiled on first use, so that a new filter
        never reaches Python's ``re``, which needs seconds just to compile some patterns of a few kilobytes.
        """
        if (legacy_pattern := compile_legacy(self.options.groups_filter)) is None:  # ``re`` caches the result
            raise InvalidRequest(self._filter_problem)
        return legacy_pattern.search(group) is not None

    @override
    def check_new_config(self) -> None:
        if self._filter_problem:
            raise InvalidRequest(self._filter_problem)

    @override
    async def enrich_claims(
        self, claims: Claims, role: RoleClaims, access_token: str, document: Mapping[str, Any]
    ) -> Claims:
        """Return the claims with ``groups_filter`` applied to the groups. With ``fetch_groups``, the groups are first
        fetched from Okta if the token's list is missing or may be truncated.
        """
        if not role.groups_claim:
            return claims
        groups = find_claim(claims, role.groups_claim)
        complete = isinstance(groups, list) and len(groups) < self.options.groups_cap
        if self.options.fetch_groups and not complete:
            groups = await self._fetch_groups(claims, role)
        elif not (self.options.groups_filter and isinstance(groups, list)):
            return claims
        groups = [group for group in groups if not isinstance(group, str) or self._group_matches(group)]
        return with_groups(claims, role, groups)

    async def _fetch_groups(self, claims: Claims, role: RoleClaims) -> list[str]:
        """Fetch the names of all of the user's groups from Okta. Raises InvalidRequest on failure."""
        name = self.options.user_id_claim
        member = get_user(claims, name or role.user_claim, pointer=role.user_claim_json_pointer and not name)
        try:
            return await self._api.groups(member)
        except (ApiError, CredentialsRejected) as error:
            raise InvalidRequest(f"failed to fetch groups: {error}") from None
