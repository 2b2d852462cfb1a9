"""A client for Azure Resource Manager and Microsoft Graph (Entra ID)."""

import asyncio
import os
from collections.abc import AsyncIterator, Mapping
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

from ...common.clock import Clock
from ...common.errors import InvalidRequest
from ...framework.clients import json_api
from ...framework.clients.http_client import DEFAULT_TIMEOUT_SECONDS, BaseHttpClient
from ...framework.concurrency.tasks import NamedLocks
from ...framework.messages import NOTHING
from ..server_credentials import Permission, check_recipients
from . import identity
from .config import AzureAccess

_EXPIRY_MARGIN_SECONDS = 60
_MAX_PAGES = 20
_MAX_NAME_LENGTH = 260
_CONCURRENCY_ERROR = b"Directory_ConcurrencyViolation"  # Entra ID rejected a change because of concurrent changes.


class AzureClient:
    """An Azure API client that authenticates with the settings in ``access``, which must have their defaults filled
    in.
    """

    def __init__(
        self, access: AzureAccess, clock: Clock, client: BaseHttpClient, *, server_credentials: Permission,
        metadata: str = "", service: str = "Azure", explains: bool = False,
        application_locks: NamedLocks | None = None,
    ) -> None:  # fmt: skip
        """Create a client.

        ``server_credentials`` controls whether the server's ambient credentials may be used. ``metadata`` is the URL of
        the metadata service if the environment names none; by default it is not queried. ``service`` and ``explains``
        are passed to ``json_api``. Note that Azure's error details can name directory objects. The clients of one
        mount share ``application_locks``.
        """
        self.access, self._clock, self._client = access, clock, client
        self._ambient_permission, self._metadata = server_credentials, metadata
        self._service, self._explains = service, explains
        self.application_locks = application_locks or NamedLocks()
        self._tokens: dict[str, tuple[str, float]] = {}  # Access tokens and their refresh times, by audience.

    async def request(
        self, method: str, api: str, path: str, query: Mapping[str, str] = NOTHING,
        body: Mapping[str, Any] | None = None, *, audience: str = "", seconds: float = DEFAULT_TIMEOUT_SECONDS,
        **retries: Any,
    ) -> dict[str, Any]:  # fmt: skip
        """Send an authenticated request to the API at the URL ``api``, and return the JSON response.

        ``audience`` is the audience of the access token, by default ``api``. ``retries`` are extra arguments for
        ApiRetries. Raises ApiError or InvalidRequest on failure.
        """
        parts = path.strip("/").split("/")
        if not all(part.strip(".") and part.isprintable() and len(part) <= _MAX_NAME_LENGTH for part in parts):
            raise InvalidRequest("an Azure resource name contains invalid characters")
        url = f"{api}{quote(path, safe='/$')}" + (f"?{urlencode(query)}" if query else "")
        retries["temporary"] = (_CONCURRENCY_ERROR, *retries.get("temporary", ()))
        token = await self._get_token(api, audience or api)
        return await self._send(method, url, token=token, body=body, seconds=seconds, **retries)

    async def _send(
        self, method: str, url: str, *, token: str = "", body: Mapping[str, Any] | None = None,
        form: bytes | None = None, headers: Mapping[str, str] = NOTHING, seconds: float = DEFAULT_TIMEOUT_SECONDS,
        **retries: Any,
    ) -> dict[str, Any]:  # fmt: skip
        """Send an HTTP request to Azure and return its JSON response. ``seconds`` is the timeout, and ``retries``
        override the configured retry settings.
        """
        return await json_api.request_json(
            self._client, self._service, method, url, token=token, body=body, form=form, headers=headers,
            retries={**self.access.retries, **retries}, seconds=seconds, explains=self._explains,
        )  # fmt: skip

    async def paginate(self, api: str, path: str, query: Mapping[str, str]) -> AsyncIterator[Mapping[str, Any]]:
        """Yield the items of a paginated list, following its next-page links. Raises ApiError on failure."""
        for _ in range(_MAX_PAGES):
            response = await self.request("GET", api, path, query)
            for item in response.get("value", ()):
                yield item
            if not (next_link := response.get("nextLink") or response.get("@odata.nextLink")):
                return
            query = dict(parse_qsl(urlsplit(next_link).query))

    async def _get_token(self, api: str, audience: str) -> str:
        """Return an access token for an API. It is cached until shortly before it expires."""
        token, refresh_at = self._tokens.get(audience, ("", 0.0))
        if refresh_at > self._clock.monotonic():
            return token
        try:
            response = await self._fetch_token(api, audience)
        except json_api.ApiError as error:
            raise json_api.NoToken("Azure", error) from None
        token, lifetime = json_api.access_token("Azure", response)
        self._tokens[audience] = token, self._clock.monotonic() + lifetime - _EXPIRY_MARGIN_SECONDS
        return token

    async def _fetch_token(self, api: str, audience: str) -> Mapping[str, Any]:
        """Request an access token as the configured application, or else with the server's ambient credentials."""
        access, scope = self.access, f"{audience}/.default"
        if access.client_secret:
            return await self.request_client_token(access.client_id, {"client_secret": access.client_secret}, scope)
        secret = os.environ.get("AZURE_CLIENT_SECRET", "")
        is_application = access.client_id and (secret or "AZURE_FEDERATED_TOKEN_FILE" in os.environ)
        env_metadata = os.environ.get("AZURE_POD_IDENTITY_AUTHORITY_HOST")
        metadata, uses_host_identity = env_metadata or self._metadata, not (env_metadata or is_application)
        needs_library = uses_host_identity and await asyncio.to_thread(identity.needs_msal, metadata)
        if not (is_application or metadata or needs_library):
            raise InvalidRequest("no Azure credentials are available: set client_id and client_secret in config")
        check_recipients("Azure", access.login_endpoint, api, allowed=self._ambient_permission)
        if is_application:
            credential = {"client_secret": secret} if secret else await asyncio.to_thread(identity.client_assertion)
            return await self.request_client_token(access.client_id, credential, scope)
        if needs_library:
            return await asyncio.to_thread(identity.request_msal_token, audience, access.client_id)
        # learn.microsoft.com/entra/identity/managed-identities-azure-resources/how-to-use-vm-token
        query = {"api-version": "2018-02-01", "resource": audience}
        if access.client_id:  # Selects one of several user-assigned identities.
            query["client_id"] = access.client_id
        url = f"{metadata.rstrip('/')}/metadata/identity/oauth2/token?{urlencode(query)}"
        return await self._send("GET", url, headers={"Metadata": "true"})

    async def request_client_token(
        self, client_id: str, credential: Mapping[str, str], scope: str
    ) -> Mapping[str, Any]:
        """Request an access token with the client credentials grant. Raises ApiError on failure.

        ``credential`` holds the form fields of the client secret or client assertion.
        """
        fields = {"grant_type": "client_credentials", "client_id": client_id, "scope": scope}
        url = f"{self.access.login_endpoint}/{quote(self.access.tenant_id, safe='')}/oauth2/v2.0/token"
        form = urlencode({**fields, **credential}).encode()
        return await self._send("POST", url, form=form)
