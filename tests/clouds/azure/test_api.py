"""Which identity is used for requests to Azure."""

import asyncio
import time
from urllib.parse import parse_qs, urlsplit

import pytest
from caveau.clouds.azure.api import AzureClient
from caveau.clouds.azure.config import AzureAccess
from caveau.clouds.azure.identity import METADATA_URL
from caveau.common.clock import FakeClock
from caveau.common.errors import InvalidRequest
from caveau.tests.clouds.conftest import FakeHttpClient
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json

API = "https://management.azure.com"


def azure(http: FakeHttpClient, **options: str) -> AzureClient:
    return AzureClient(
        AzureAccess(tenant_id="t").with_defaults(), FakeClock(), http, server_credentials=True, **options
    )


async def test_the_metadata_service_is_used_only_if_configured():
    http = FakeHttpClient({"/metadata/": {"access_token": "eyJ", "expires_in": "3599"}, API: {}})
    with pytest.raises(InvalidRequest, match="no Azure credentials are available"):
        await azure(http).request("GET", API, "/x")
    assert not http.seen
    await azure(http, metadata=METADATA_URL).request("GET", API, "/x")
    (_, first, _), (_, _, headers) = http.seen
    assert first.startswith("http://169.254.169.254/metadata/identity/oauth2/token?")
    assert headers["Authorization"] == "Bearer eyJ"


def test_the_managed_identity_of_app_service(monkeypatch):
    """Microsoft's library locates the identity endpoint."""

    def service(request, body):
        if request.headers["X-IDENTITY-HEADER"] != "s3cret":
            raise ErrorResponse(401, {"statusCode": 401, "message": "Unauthorized"})
        assert parse_qs(urlsplit(request.path).query)["resource"] == [API]
        return {"access_token": "eyJ", "expires_on": str(int(time.time()) + 3600), "token_type": "Bearer"}

    with serve_json(service) as address:
        monkeypatch.setenv("IDENTITY_ENDPOINT", f"http://{address}/msi/token")
        monkeypatch.setenv("IDENTITY_HEADER", "s3cret")
        asyncio.run(azure(http := FakeHttpClient({API: {}})).request("GET", API, "/x"))
        assert http.seen[0][2]["Authorization"] == "Bearer eyJ"
        monkeypatch.setenv("IDENTITY_HEADER", "wrong")
        with pytest.raises(InvalidRequest, match=r"Azure with the server's managed identity: .*Unauthorized"):
            asyncio.run(azure(http).request("GET", API, "/x"))


async def test_the_login_endpoint_that_azure_names_to_pods(monkeypatch):
    """Each Azure cloud has its own login endpoint."""
    monkeypatch.setenv("AZURE_AUTHORITY_HOST", "https://login.microsoftonline.us/")
    monkeypatch.setenv("AZURE_CLIENT_ID", "id-1")
    monkeypatch.setenv("AZURE_CLIENT_SECRET", "s3cret")
    http = FakeHttpClient({"/oauth2/": {"access_token": "eyJ", "expires_in": 3599}, API: {}})
    await azure(http).request("GET", API, "/x")
    assert http.seen[0][1] == "https://login.microsoftonline.us/t/oauth2/v2.0/token"
