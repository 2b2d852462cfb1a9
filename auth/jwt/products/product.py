"""The interface of products, and the behaviour of those without special settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any, ClassVar

from ....framework import Field, Params
from ....framework.clock import Clock
from ....framework.errors import InvalidRequest, ServiceFailed
from ....framework.http_client import HttpClient, Response, TransportError
from ....framework.jsontext import object_in
from ....framework.messages import NOTHING
from ....framework.server_files import ServerFiles
from ..claims import Claims

if TYPE_CHECKING:
    from ..config import Config
    from ..roles import Role

_REDIRECTS = 5  # of an issuer that has moved
DOCUMENTS = "application/json, application/jwk-set+json, */*;q=0.1"
"""Media types of discovery documents and keys (RFC 7517 section 8.5.2). Kubernetes has its keys only as the second."""
_FAILED = "failed to fetch groups or user information"


class Settings(Params):
    provider: Annotated[str, Field("Name of the product.")] = ""


class Product:
    settings: ClassVar[type[Params]] = Settings
    server_credentials = False
    """Whether the server's own credentials may be used, see ``Context``."""

    def __init__(self, config: Config, trusted: str, clock: Clock, files: ServerFiles) -> None:
        """``trusted``: PEM certificates instead of the system's. ``files``: what the settings may name on the server.
        Raises InvalidRequest if a setting is wrong."""
        self.given: Any = self.settings.load(config.provider_config, {})[0]
        self.clock = clock
        self.files = files
        self.client = HttpClient(trusted)

    async def close(self) -> None:
        await self.client.close()

    async def fetch(self, client: HttpClient, url: str) -> Response:
        """Fetch the discovery document or the keys. ``client``: one with the settings for the issuer. Raises
        TransportError."""
        return await client.request("GET", url, headers={"Accept": DOCUMENTS}, max_redirects=_REDIRECTS)

    async def credentials(self, url: str) -> Mapping[str, str]:
        """Return the parameters with which this server proves its identity to the endpoint ``url``, if it does so
        without ``oidc_client_secret``. Raises InvalidRequest."""
        return NOTHING

    async def complete(self, claims: Claims, role: Role, access_token: str, document: Mapping[str, Any]) -> Claims:
        """Return the claims of a user, with those that this product does not include in its tokens.

        ``access_token``: the user's, or empty. ``document``: the discovery document, if there is one. Raises
        InvalidRequest.
        """
        return claims

    async def ask(self, method: str, url: str, token: str, body: bytes | None = None, kind: str = "") -> dict[str, Any]:
        """Send a request and return the JSON object of the answer. ``token``: for the header Authorization. ``kind``:
        content type of the body. Raises InvalidRequest."""
        headers = {"Accept": "application/json"}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        if kind:
            headers["Content-Type"] = kind
        try:
            response = await self.client.request(method, url, headers=headers, body=body)
        except TransportError as error:
            raise ServiceFailed(f"{_FAILED}: {error}", temporary=True) from None
        answer = object_in(response.body)
        if answer is None or response.status != 200:
            raise InvalidRequest(f"{_FAILED}: " + ("no JSON object" if answer is None else f"status {response.status}"))
        return answer


def with_groups(claims: Claims, role: Role, groups: list[str]) -> Claims:
    """Return the claims with the groups where the role expects them. Raises InvalidRequest."""
    name = role.groups_claim.removeprefix("/")
    if "/" in name:
        raise InvalidRequest(f"groups_claim must be the name of a claim, and not {role.groups_claim[:64]!r}")
    return {**claims, name: groups}
