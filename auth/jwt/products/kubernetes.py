"""The Kubernetes API server, as the issuer of service account tokens."""

from typing import override

from ....common.host.pod import SERVICE_ACCOUNT_DIRECTORY, may_send_pod_token, pod_file
from ....framework.clients.http_client import HttpClient, Response, TransportError
from .base import ACCEPTED_MEDIA_TYPES, ProviderHandler


class Kubernetes(ProviderHandler):
    @override
    async def fetch(self, client: HttpClient, url: str) -> Response:
        """Fetch the discovery document or JWKS from the API server, using the CA certificate and token of Caveau's
        pod.
        """
        if not url.startswith("https://"):
            raise TransportError(
                "the URL must use https://, because the request carries this server's service account token"
            )
        if not may_send_pod_token(url, allowed=self.server_credentials):
            raise TransportError("outside the root namespace, use https://kubernetes.default.svc as oidc_discovery_url")
        ca_pem, token = await pod_file("ca.crt"), await pod_file("token")
        if not (ca_pem and token):
            raise TransportError(f"{SERVICE_ACCOUNT_DIRECTORY} cannot be read")
        pod_client = HttpClient(ca_pem)
        try:
            return await pod_client.request(
                "GET", url, headers={"Accept": ACCEPTED_MEDIA_TYPES, "Authorization": f"Bearer {token.strip()}"}
            )
        finally:
            await pod_client.close()
