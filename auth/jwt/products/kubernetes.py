"""The API server of Kubernetes, as the issuer of service account tokens."""

from __future__ import annotations

from ....framework.http_client import HttpClient, Response, TransportError
from ....framework.pod import FOLDER, may_send_pod_token, pod_file
from .product import DOCUMENTS, Product


class Kubernetes(Product):
    async def fetch(self, client: HttpClient, url: str) -> Response:
        """The API server shows its keys to pods. This uses the CA certificate and the token of this server's pod."""
        if not url.startswith("https://"):
            raise TransportError("the token of this server's pod is sent only over TLS")
        if not may_send_pod_token(url, allowed=self.server_credentials):
            raise TransportError("outside the root namespace, use https://kubernetes.default.svc as oidc_discovery_url")
        trusted, token = await pod_file("ca.crt"), await pod_file("token")
        if not (trusted and token):
            raise TransportError(f"{FOLDER} cannot be read")
        own = HttpClient(trusted)
        try:
            return await own.request(
                "GET", url, headers={"Accept": DOCUMENTS, "Authorization": f"Bearer {token.strip()}"}
            )
        finally:
            await own.close()
