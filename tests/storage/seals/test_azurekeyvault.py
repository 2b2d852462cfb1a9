"""The Azure Key Vault seal, tested against fakes of the documented Key Vault and identity platform APIs."""

import json
import ssl
import time
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections import defaultdict
from collections.abc import Iterator
from urllib.parse import parse_qs, urlsplit

import pytest
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.seals.azurekeyvault import AzureKeyVaultSeal
from caveau.storage.seals.rest import KeyServiceError
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import REFUSING_ADDRESS

from .conformance import ROOT_KEY, Conformance
from .fake_kms import ErrorResponse, KmsFixture, VersionedKey, deny, http_response, serve_fixed_response, serve_json

SECRET, TOKEN = "DUJDS3~example", "eyJ0.example"
CLIENT = "03dc33fc-16d9-4b77-8152-3ec568f8af6e"
INVALID = "AADSTS7000215: Invalid client secret provided.\r\nTrace ID: 1"


class FakeAzure:
    def __init__(self) -> None:
        self.keys: dict[str, VersionedKey] = defaultdict(VersionedKey)

    def handle(self, request, body: bytes) -> object:
        url, host = urlsplit(request.path), f"https://{request.headers['Host']}"
        if not url.path.startswith("/keys/"):
            if url.path == "/machine":
                return self._handle_managed_identity(request.headers, parse_qs(url.query))
            return self._handle_identity(url.path, f"{host}/house", parse_qs(body.decode()))
        assert parse_qs(url.query) == {"api-version": ["7.4"]}
        if request.headers["Authorization"] != f"Bearer {TOKEN}":
            raise ErrorResponse(401, {"error": {"code": "Unauthorized", "message": "AKV10000"}})
        _, _, name, *rest = url.path.split("/")
        key = self.keys[name]
        if rest == [""]:
            return {"key": {"kid": f"{host}/keys/{name}/{key.newest:032x}", "kty": "RSA"}}
        fields = json.loads(body)
        assert fields["alg"] == "RSA-OAEP-256"
        value = urlsafe_b64decode(fields["value"] + "==")
        value = key.encrypt(value) if rest[1] == "wrapkey" else key.decrypt(value)
        if value is None:
            raise ErrorResponse(400, {"error": {"code": "BadParameter", "message": "The parameter is incorrect."}})
        return {"kid": f"{host}/keys/{name}/{rest[0]}", "value": urlsafe_b64encode(value).decode().rstrip("=")}

    @staticmethod
    def _handle_identity(path: str, tenant: str, form: dict[str, list[str]]) -> object:
        if path == "/house/v2.0/.well-known/openid-configuration":
            endpoints = {"authorization_endpoint": "authorize", "token_endpoint": "token"}
            return {name: f"{tenant}/oauth2/v2.0/{endpoint}" for name, endpoint in endpoints.items()}
        assert path == "/house/oauth2/v2.0/token"
        assert form["scope"][0].startswith("https://0.0.1:")
        if form["client_id"] != [CLIENT] or form.get("client_secret", form.get("client_assertion")) != [SECRET]:
            raise ErrorResponse(401, {"error": "invalid_client", "error_description": INVALID})
        return {"access_token": TOKEN, "expires_in": 3599, "token_type": "Bearer"}

    @staticmethod
    def _handle_managed_identity(headers, query: dict[str, list[str]]) -> object:
        """Handle a token request to the managed identity endpoint of an App Service."""
        assert headers["X-IDENTITY-HEADER"] == SECRET
        assert query["resource"][0].startswith("https://0.0.1:")
        if query.get("client_id", [CLIENT]) != [CLIENT]:
            raise ErrorResponse(400, {"statusCode": 400, "message": "No such managed identity"})
        return {"access_token": TOKEN, "expires_on": str(int(time.time()) + 3600), "token_type": "Bearer"}


@pytest.fixture
def kms(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KmsFixture]:
    azure, authority = FakeAzure(), CertificateAuthority(tmp_path_factory.mktemp("azure"))
    pair, context = authority.issue("azure"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)
    with (
        serve_json(azure.handle, context) as address,
        serve_fixed_response(http_response("200 OK", '{"key": {', missing=40), context) as truncating,
    ):
        port = address.rpartition(":")[2]
        yield KmsFixture(
            seal="azurekeyvault",
            config={
                "tenant_id": "house",
                "client_id": CLIENT,
                "client_secret": SECRET,
                "vault_name": "127",  # the host is NAME.RESOURCE
                "resource": f"0.0.1:{port}",
                "key_name": "unseal",
            },
            environment={"AZURE_AUTHORITY_HOST": f"https://{address}", "REQUESTS_CA_BUNDLE": str(authority.pem)},
            other_key={"key_name": "other"},
            failures={
                "failed to authenticate to Azure: .*AADSTS7000215: Invalid client secret provided.$": {
                    "client_secret": "wrong~example"
                },
                f"{REFUSING_ADDRESS} cannot be reached": {"resource": REFUSING_ADDRESS.removeprefix("127.")},
                "cannot be reached: .*40 more bytes expected": {"resource": f"0.0.1:{truncating.rpartition(':')[2]}"},
            },
            rotate_key=azure.keys["unseal"].rotate,
            secrets=(SECRET, TOKEN, "wrong~example"),
        )


class TestAzureKeyVault(Conformance):
    def test_workload_identity(self, kms, tmp_path, monkeypatch):
        (tmp_path / "token").write_text(SECRET)
        monkeypatch.setenv("AZURE_TENANT_ID", "house")
        monkeypatch.setenv("AZURE_CLIENT_ID", CLIENT)
        monkeypatch.setenv("AZURE_FEDERATED_TOKEN_FILE", str(tmp_path / "token"))
        self._assert_round_trip(kms, tenant_id="", client_id="", client_secret="")

    def test_managed_identity(self, kms, monkeypatch):
        monkeypatch.setenv("IDENTITY_ENDPOINT", f"{kms.environment['AZURE_AUTHORITY_HOST']}/machine")
        monkeypatch.setenv("IDENTITY_HEADER", SECRET)
        self._assert_round_trip(kms, tenant_id="", client_id="", client_secret="")
        self._assert_round_trip(kms, tenant_id="", client_secret="")
        with pytest.raises(StoreError, match=r"Azure with the server's managed identity: .* No such managed identity"):
            self._assert_round_trip(kms, tenant_id="", client_id="another", client_secret="")

    def test_a_denied_request_is_not_mistaken_for_a_wrong_key(self, kms, monkeypatch):
        seal = AzureKeyVaultSeal.from_config(kms.config)
        key, ciphertext = seal.encrypt(ROOT_KEY)
        monkeypatch.setattr(VersionedKey, "decrypt", deny)
        with pytest.raises(KeyServiceError, match="403"):
            seal.decrypt(key, ciphertext)

    @staticmethod
    def _assert_round_trip(kms: KmsFixture, **changed: str) -> None:
        seal = AzureKeyVaultSeal.from_config({**kms.config, **changed})
        assert seal.decrypt(*seal.encrypt(ROOT_KEY)) == ROOT_KEY


@pytest.mark.parametrize(("changed", "problem"), [
    ({"environment": "AZUREMOONCLOUD"}, "environment must be AzurePublicCloud"),
    ({"client_secret": SECRET}, "client_secret needs client_id and tenant_id"),
    ({"key_name": ""}, "needs key_name"),
])  # fmt: skip
def test_invalid_settings_are_reported(changed, problem):
    with pytest.raises(InvalidRequest, match=problem):
        AzureKeyVaultSeal.from_config({"vault_name": "house", "key_name": "unseal"} | changed)
