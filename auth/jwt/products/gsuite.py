"""Google Workspace. Its tokens have neither groups nor custom fields; the Directory API of the Admin SDK has them."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import field
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote, urlencode

from ....framework import Field
from ....framework.clock import Clock
from ....framework.errors import InvalidRequest
from ....framework.server_files import ServerFiles, unusable
from ..claims import Claims, user
from .product import Product, Settings, with_groups

if TYPE_CHECKING:
    from ..config import Config
    from ..roles import Role

_API = "https://admin.googleapis.com/admin/directory/v1"
_TOKENS = "https://oauth2.googleapis.com/token"
_SCOPE = "https://www.googleapis.com/auth/admin.directory"
_GRANT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
_LIFETIME = 3600  # seconds, of an access token
_EARLY = 300  # seconds before its end when the next one is requested
_PAGES = 20  # maximum number of pages of the groups of one member
_MOST_GROUPS = 1000  # whose own groups are looked up
_KEY = "gsuite_service_account"


class GsuiteSettings(Settings):
    gsuite_service_account: Annotated[
        str, Field("Key of a service account, as JSON, or the path of its file on the server.", sensitive=True)
    ] = ""
    gsuite_admin_impersonate: Annotated[str, Field("E-mail address of an administrator, for whom it asks.")] = ""
    fetch_groups: Annotated[bool, Field("Whether to fetch the groups of users.")] = False
    fetch_user_info: Annotated[bool, Field("Whether to fetch the custom fields of users.")] = False
    groups_recurse_max_depth: Annotated[int, Field("How many levels of groups of groups count.")] = 0
    user_custom_schemas: Annotated[list[str], Field("Names of the schemas of custom fields.")] = field(
        default_factory=list
    )
    domain: Annotated[str, Field("Only groups in this domain count.")] = ""


class Gsuite(Product):
    settings = GsuiteSettings

    def __init__(self, config: Config, trusted: str, clock: Clock, files: ServerFiles) -> None:
        super().__init__(config, trusted, clock, files)
        given = self.given
        if not (given.gsuite_service_account and given.gsuite_admin_impersonate):
            raise InvalidRequest(
                "invalid provider_config: gsuite needs gsuite_service_account and gsuite_admin_impersonate"
            )
        try:
            files.check(given.gsuite_service_account)
        except PermissionError as error:
            raise unusable(_KEY, error) from None
        if given.fetch_user_info and not given.user_custom_schemas:
            raise InvalidRequest("invalid provider_config: fetch_user_info needs user_custom_schemas")
        self._token, self._ends = "", 0.0

    async def complete(self, claims: Claims, role: Role, access_token: str, document: Mapping[str, Any]) -> Claims:
        given = self.given
        member = user(claims, role.user_claim, pointer=role.user_claim_json_pointer)
        if given.fetch_user_info:
            query = urlencode({"projection": "custom", "customFieldMask": ",".join(given.user_custom_schemas)})
            found = await self._directory(f"users/{quote(member, safe='')}?{query}")
            claims = {**(found.get("customSchemas") or {}), **claims}
        if given.fetch_groups and role.groups_claim:
            claims = with_groups(claims, role, await self._groups(member))
        return claims

    async def _groups(self, member: str) -> list[str]:
        """Return the e-mail addresses of the groups of a user, and of the groups of these groups."""
        found: set[str] = set()
        members = [member]
        for _ in range(max(self.given.groups_recurse_max_depth, 0) + 1):
            levels = await asyncio.gather(*map(self._direct_groups, members))
            members = sorted({group for level in levels for group in level} - found)
            found.update(members)
            if not members:
                break
            if len(found) > _MOST_GROUPS:
                raise InvalidRequest(f"the user is in more than {_MOST_GROUPS} groups")
        return sorted(found)

    async def _direct_groups(self, member: str) -> list[str]:
        """Return the e-mail addresses of the groups that have this direct member, a user or a group."""
        query = {"userKey": member} | ({"domain": self.given.domain} if self.given.domain else {})
        found: list[str] = []
        for _ in range(_PAGES):
            page = await self._directory(f"groups?{urlencode(query)}")
            found += [str(each["email"]) for each in page.get("groups") or () if "email" in each]
            if not (following := page.get("nextPageToken")):
                return found
            query["pageToken"] = str(following)
        raise InvalidRequest("the user is in too many groups")

    async def _directory(self, path: str) -> dict[str, Any]:
        if self._ends <= self.clock.time():
            await self._log_in()
        return await self.ask("GET", f"{_API}/{path}", self._token)

    async def _log_in(self) -> None:
        """Get an access token for the service account, which stands in for the administrator (RFC 7523)."""
        now = int(self.clock.time())
        key = await asyncio.to_thread(_service_account, self.given.gsuite_service_account, self.files)
        tokens = str(key.get("token_uri") or _TOKENS)
        claims = {
            "iss": key["client_email"], "sub": self.given.gsuite_admin_impersonate, "aud": tokens, "iat": now,
            "exp": now + _LIFETIME, "scope": f"{_SCOPE}.group.readonly {_SCOPE}.user.readonly",
        }  # fmt: skip
        import jwt  # slow to import

        try:
            header = {"kid": str(key.get("private_key_id", ""))}
            assertion = jwt.encode(claims, key["private_key"], "RS256", header)
        except (jwt.PyJWTError, TypeError, ValueError):
            raise InvalidRequest("gsuite_service_account has no private key in PEM") from None
        body = urlencode({"grant_type": _GRANT, "assertion": assertion}).encode()
        answer = await self.ask("POST", tokens, "", body, "application/x-www-form-urlencoded")
        self._token, self._ends = str(answer.get("access_token")), now + _LIFETIME - _EARLY


def _service_account(given: str, files: ServerFiles) -> dict[str, Any]:
    """Parse the key of a service account, or read it from a file. Raises InvalidRequest."""
    try:
        key = json.loads(files.text(given))
        if not all(isinstance(key.get(each), str) for each in ("client_email", "private_key")):
            raise ValueError("it has no client_email or no private_key")
    except (OSError, ValueError, AttributeError) as error:
        raise unusable(_KEY, error) from None
    return dict(key)
