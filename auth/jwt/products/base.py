"""The base class for provider-specific handling, which also serves providers that need none."""

from collections.abc import Mapping
from typing import Annotated, Any, ClassVar, Protocol

from ....common.clock import Clock
from ....common.errors import InvalidRequest, ServiceFailed
from ....framework import Field, Params
from ....framework.clients.http_client import HttpClient, Response, TransportError
from ....framework.formats.jsontext import parse_object
from ....framework.messages import NOTHING
from ....framework.server_files import ServerFiles
from ..claims import Claims

_MAX_REDIRECTS = 5  # For issuers that have moved.
ACCEPTED_MEDIA_TYPES = "application/json, application/jwk-set+json, */*;q=0.1"
"""Media types of discovery documents and JWKS (RFC 7517 section 8.5.2). Kubernetes serves keys only as the second."""
_ERROR_PREFIX = "failed to fetch groups or user information"


class IssuerConfig(Protocol):
    """The settings of the auth method that a handler may read."""

    @property
    def oidc_discovery_url(self) -> str: ...
    @property
    def oidc_client_id(self) -> str: ...
    @property
    def oidc_client_secret(self) -> str: ...
    @property
    def provider_config(self) -> Mapping[str, Any]: ...


class RoleClaims(Protocol):
    """The settings of a role that name the claims for the user and the groups."""

    @property
    def user_claim(self) -> str: ...
    @property
    def user_claim_json_pointer(self) -> bool: ...
    @property
    def groups_claim(self) -> str: ...


class Settings(Params):
    provider: Annotated[str, Field("Name of the identity provider.")] = ""


class ProviderHandler:
    """Hooks that adapt key fetching, client authentication and claims to an OIDC provider."""

    settings: ClassVar[type[Params]] = Settings
    server_credentials = False
    """Whether the server's ambient credentials may be used; see ``Context``."""

    def __init__(self, config: IssuerConfig, ca_pem: str, clock: Clock, files: ServerFiles) -> None:
        """Parse the ``provider_config``. Raises InvalidRequest if a setting is invalid.

        ``ca_pem`` replaces the system's CA certificates. ``files`` restricts the server files that settings may name.
        """
        self.options: Any = self.settings.load(config.provider_config, {})[0]
        self.clock = clock
        self.files = files
        self.client = HttpClient(ca_pem)

    def check_new_config(self) -> None:
        """Raise InvalidRequest for a setting that is only supported because an earlier release may have stored it."""

    async def close(self) -> None:
        await self.client.close()

    async def fetch(self, client: HttpClient, url: str) -> Response:
        """Fetch the discovery document or JWKS with the issuer's ``client``. Raises TransportError on failure."""
        return await client.request("GET", url, headers={"Accept": ACCEPTED_MEDIA_TYPES}, max_redirects=_MAX_REDIRECTS)

    async def credentials(self, url: str) -> Mapping[str, str]:
        """Return form parameters that authenticate Caveau to the endpoint ``url`` in place of ``oidc_client_secret``.

        The default is none. Raises InvalidRequest if the credentials cannot be obtained.
        """
        return NOTHING

    async def enrich_claims(
        self, claims: Claims, role: RoleClaims, access_token: str, document: Mapping[str, Any]
    ) -> Claims:
        """Return the user's claims, extended by those that this provider leaves out of its tokens.

        ``access_token`` is the user's and ``document`` is the discovery document; either may be empty. Raises
        InvalidRequest if the claims cannot be fetched.
        """
        return claims

    async def request_json(
        self, method: str, url: str, token: str, body: bytes | None = None, content_type: str = ""
    ) -> dict[str, Any]:
        """Send a request, with ``token`` as the bearer token if given, and return the JSON object in the response.

        Raises InvalidRequest on failure.
        """
        headers = {"Accept": "application/json"}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        if content_type:
            headers["Content-Type"] = content_type
        try:
            response = await self.client.request(method, url, headers=headers, body=body)
        except TransportError as error:
            raise ServiceFailed(f"{_ERROR_PREFIX}: {error}", temporary=True) from None
        data = parse_object(response.body)
        if data is None or response.status != 200:
            raise InvalidRequest(
                f"{_ERROR_PREFIX}: " + ("no JSON object" if data is None else f"status {response.status}")
            )
        return data


def with_groups(claims: Claims, role: RoleClaims, groups: list[str]) -> Claims:
    """Return the claims with ``groups`` under the role's ``groups_claim``. Raises InvalidRequest if that is nested."""
    name = role.groups_claim.removeprefix("/")
    if "/" in name:
        raise InvalidRequest(
            f"groups_claim must name a top-level claim, but {role.groups_claim[:64]!r} refers to a nested one"
        )
    return {**claims, name: groups}
