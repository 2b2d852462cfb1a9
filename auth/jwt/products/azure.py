"""Azure AD (Entra ID), whose tokens omit the groups of users who are in more than 200."""

import asyncio
import re
from collections.abc import Mapping
from typing import Annotated, Any, override

import orjson

from ....clouds.azure.identity import client_assertion
from ....clouds.server_credentials import check_recipients
from ....common.clock import Clock
from ....common.errors import InvalidRequest
from ....framework import Field
from ....framework.server_files import ServerFiles
from ..claims import Claims, omits_groups
from .base import IssuerConfig, ProviderHandler, RoleClaims, Settings, with_groups

_GRAPH_HOST = "graph.microsoft.com"
_HOST = re.compile(r"[a-z0-9.-]+(:\d+)?", re.ASCII)


class AzureSettings(Settings):
    use_workload_identity: Annotated[
        bool, Field("Use the workload identity of this server's pod instead of oidc_client_secret.")
    ] = False


class Azure(ProviderHandler):
    settings = AzureSettings

    def __init__(self, config: IssuerConfig, ca_pem: str, clock: Clock, files: ServerFiles) -> None:
        super().__init__(config, ca_pem, clock, files)
        if self.options.use_workload_identity and (config.oidc_client_secret or not config.oidc_client_id):
            raise InvalidRequest("use_workload_identity needs oidc_client_id, and no oidc_client_secret")

    @override
    async def credentials(self, url: str) -> Mapping[str, str]:
        """Return the client assertion parameters for a token request to ``url``, or none if workload identity is off.
        Raises InvalidRequest if the server's own credentials may not be sent there.
        """
        if not self.options.use_workload_identity:
            return {}
        check_recipients("Azure", url, allowed=self.server_credentials)
        return await asyncio.to_thread(client_assertion)

    @override
    async def enrich_claims(
        self, claims: Claims, role: RoleClaims, access_token: str, document: Mapping[str, Any]
    ) -> Claims:
        """Fetch the groups from Microsoft Graph if they are a distributed claim (OpenID Connect Core 5.6.2).

        The endpoint named in the token is not used, because it would receive the user's access token.
        """
        name = role.groups_claim.removeprefix("/")
        if not name or name in claims or not omits_groups(claims, name):
            return claims
        if not access_token:
            raise InvalidRequest(
                "failed to fetch groups: the ID token omits them because there are too many, and no access token is "
                "available to query Microsoft Graph"
            )
        host = document.get("msgraph_host", _GRAPH_HOST)  # The national clouds use other hosts.
        if not isinstance(host, str) or not _HOST.fullmatch(host):
            raise InvalidRequest("the discovery document has an invalid msgraph_host")
        body = orjson.dumps({"securityEnabledOnly": False})
        url = f"https://{host}/v1.0/me/getMemberObjects"
        groups = (await self.request_json("POST", url, access_token, body, "application/json")).get("value")
        if not isinstance(groups, list):
            raise InvalidRequest("the Microsoft Graph response contains no groups")
        return with_groups(claims, role, [str(group) for group in groups])
