"""Google Workspace. Groups and custom fields are not in its tokens, so they are fetched from the Directory API."""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any, override
from urllib.parse import quote, urlencode

from ....common.clock import Clock
from ....common.errors import InvalidRequest
from ....framework import Field
from ....framework.formats.web_tokens import sign_token
from ....framework.server_files import ServerFiles, unusable_file_error
from ..claims import Claims, get_user
from .base import IssuerConfig, ProviderHandler, RoleClaims, Settings, with_groups

_DIRECTORY_URL = "https://admin.googleapis.com/admin/directory/v1"
_TOKEN_URL = "https://oauth2.googleapis.com/token"
_SCOPE = "https://www.googleapis.com/auth/admin.directory"
_GRANT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
_TOKEN_TTL_SECONDS = 3600
_REFRESH_MARGIN_SECONDS = 300  # An access token is replaced this long before it expires.
_MAX_PAGES = 20  # Per member, when listing groups.
_MAX_GROUPS = 1000  # Limits the recursive lookup of nested groups.
_KEY_SETTING = "gsuite_service_account"


class GsuiteSettings(Settings):
    gsuite_service_account: Annotated[
        str, Field("Key of a service account, as JSON, or the path of its file on the server.", sensitive=True)
    ] = ""
    gsuite_admin_impersonate: Annotated[
        str, Field("Email address of the administrator that the service account impersonates.")
    ] = ""
    fetch_groups: Annotated[bool, Field("Whether to fetch the groups of users.")] = False
    fetch_user_info: Annotated[bool, Field("Whether to fetch the custom fields of users.")] = False
    groups_recurse_max_depth: Annotated[int, Field("Maximum depth of nested groups to fetch.")] = 0
    user_custom_schemas: Annotated[list[str], Field("Names of the schemas of custom fields.")] = field(
        default_factory=list
    )
    domain: Annotated[str, Field("If set, fetch only groups in this domain.")] = ""


class Gsuite(ProviderHandler):
    settings = GsuiteSettings

    def __init__(self, config: IssuerConfig, ca_pem: str, clock: Clock, files: ServerFiles) -> None:
        super().__init__(config, ca_pem, clock, files)
        options = self.options
        if not (options.gsuite_service_account and options.gsuite_admin_impersonate):
            raise InvalidRequest(
                "invalid provider_config: gsuite needs gsuite_service_account and gsuite_admin_impersonate"
            )
        try:
            files.check(options.gsuite_service_account)
        except PermissionError as error:
            raise unusable_file_error(_KEY_SETTING, error) from None
        if options.fetch_user_info and not options.user_custom_schemas:
            raise InvalidRequest("invalid provider_config: fetch_user_info needs user_custom_schemas")
        self._token, self._refresh_at = "", 0.0

    @override
    async def enrich_claims(
        self, claims: Claims, role: RoleClaims, access_token: str, document: Mapping[str, Any]
    ) -> Claims:
        """Return the claims with the user's custom schema fields and groups added from the Google Directory API, if so
        configured. Custom fields never override the token's claims.
        """
        options = self.options
        member = get_user(claims, role.user_claim, pointer=role.user_claim_json_pointer)
        if options.fetch_user_info:
            query = urlencode({"projection": "custom", "customFieldMask": ",".join(options.user_custom_schemas)})
            profile = await self._query_directory(f"users/{quote(member, safe='')}?{query}")
            claims = {**(profile.get("customSchemas") or {}), **claims}
        if options.fetch_groups and role.groups_claim:
            claims = with_groups(claims, role, await self._fetch_groups(member))
        return claims

    async def _fetch_groups(self, member: str) -> list[str]:
        """Return the email addresses of a user's groups, including nested groups up to the configured depth."""
        groups: set[str] = set()
        members = [member]
        for _ in range(max(self.options.groups_recurse_max_depth, 0) + 1):
            levels = await asyncio.gather(*map(self._fetch_direct_groups, members))
            members = sorted({group for level in levels for group in level} - groups)
            groups.update(members)
            if not members:
                break
            if len(groups) > _MAX_GROUPS:
                raise InvalidRequest(f"the user is in more than {_MAX_GROUPS} groups")
        return sorted(groups)

    async def _fetch_direct_groups(self, member: str) -> list[str]:
        """Return the email addresses of the groups that a user or group is a direct member of."""
        query = {"userKey": member} | ({"domain": self.options.domain} if self.options.domain else {})
        groups: list[str] = []
        for _ in range(_MAX_PAGES):
            page = await self._query_directory(f"groups?{urlencode(query)}")
            groups += [str(group["email"]) for group in page.get("groups") or () if "email" in group]
            if not (next_page := page.get("nextPageToken")):
                return groups
            query["pageToken"] = str(next_page)
        raise InvalidRequest("the user is in too many groups")

    async def _query_directory(self, path: str) -> dict[str, Any]:
        """Send a GET request to the Directory API, first refreshing the access token if it has expired."""
        if self._refresh_at <= self.clock.monotonic():
            await self._refresh_token()
        return await self.request_json("GET", f"{_DIRECTORY_URL}/{path}", self._token)

    async def _refresh_token(self) -> None:
        """Obtain an access token for the service account, impersonating the administrator (RFC 7523)."""
        now = int(self.clock.time())
        key = await asyncio.to_thread(_load_service_account_key, self.options.gsuite_service_account, self.files)
        token_url = str(key.get("token_uri") or _TOKEN_URL)
        claims = {
            "iss": key["client_email"], "sub": self.options.gsuite_admin_impersonate, "aud": token_url, "iat": now,
            "exp": now + _TOKEN_TTL_SECONDS, "scope": f"{_SCOPE}.group.readonly {_SCOPE}.user.readonly",
        }  # fmt: skip
        try:
            header = {"kid": str(key.get("private_key_id", ""))}
            assertion = sign_token(claims, key["private_key"], "RS256", header)
        except ValueError:
            raise InvalidRequest("gsuite_service_account has no private key in PEM") from None
        body = urlencode({"grant_type": _GRANT, "assertion": assertion}).encode()
        response = await self.request_json("POST", token_url, "", body, "application/x-www-form-urlencoded")
        self._token, self._refresh_at = (
            str(response.get("access_token")),
            self.clock.monotonic() + _TOKEN_TTL_SECONDS - _REFRESH_MARGIN_SECONDS,
        )


def _load_service_account_key(json_or_path: str, files: ServerFiles) -> dict[str, Any]:
    """Parse a service account key given as JSON or as a file path. Raises InvalidRequest if it is unusable."""
    try:
        key = json.loads(files.text(json_or_path))
        if not all(isinstance(key.get(name), str) for name in ("client_email", "private_key")):
            raise ValueError("it has no client_email or no private_key")
    except (OSError, ValueError, AttributeError) as error:
        raise unusable_file_error(_KEY_SETTING, error) from None
    return dict(key)
