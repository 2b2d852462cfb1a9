"""The Google Cloud KMS seal, tested against fakes of the documented KMS and OAuth token APIs."""

import json
from base64 import b64decode, b64encode
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qs

import jwt
import pytest
from caveau.common.errors import InvalidRequest
from caveau.storage.seals.gcpckms import GcpCkmsSeal
from caveau.storage.seals.gcpckms_client import CloudKms
from caveau.storage.seals.rest import KeyServiceError, Transport
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.rsa_keys import OTHER_RSA, RSA
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from .conformance import ROOT_KEY, Conformance
from .fake_kms import ErrorResponse, KmsFixture, VersionedKey, deny, http_response, serve_fixed_response, serve_json

TOKEN = "ya29.example"
KEYS = "/v1/projects/house/locations/europe-west3/keyRings/caveau/cryptoKeys/"


class FakeGoogle:
    def __init__(self) -> None:
        self.private = RSA
        self.keys: dict[str, VersionedKey] = defaultdict(VersionedKey)

    def handle(self, request, body: bytes) -> object:
        if request.path == "/token":
            try:
                jwt.decode(
                    parse_qs(body.decode())["assertion"][0], self.private.public_key(), ["RS256"],
                    audience="https://oauth2.googleapis.com/token",
                )  # fmt: skip
            except jwt.InvalidSignatureError:
                raise ErrorResponse(
                    400, {"error": "invalid_grant", "error_description": "Invalid JWT Signature."}
                ) from None
            return {"access_token": TOKEN, "expires_in": 3599, "token_type": "Bearer"}
        if request.headers["Authorization"] != f"Bearer {TOKEN}":
            raise ErrorResponse(401, {"error": {"code": 401, "message": "invalid authentication credentials"}})
        name, _, operation = request.path.rpartition(":")
        assert name.startswith(KEYS)
        key, fields = self.keys[name], json.loads(body)
        if operation == "encrypt":
            version = f"{name.removeprefix('/v1/')}/cryptoKeyVersions/{key.newest}"
            return {"name": version, "ciphertext": b64encode(key.encrypt(b64decode(fields["plaintext"]))).decode()}
        plaintext = key.decrypt(b64decode(fields["ciphertext"]))
        if plaintext is None:
            raise ErrorResponse(400, {"error": {"code": 400, "message": "Decryption failed: verify the CryptoKey."}})
        return {"plaintext": b64encode(plaintext).decode()}


def write_service_account(file: Path, private: rsa.RSAPrivateKey, address: str) -> str:
    """Write a service account key file in Google's format, and return its path."""
    pem = private.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    fields = {
        "type": "service_account",
        "project_id": "house",
        "private_key_id": "1",
        "private_key": pem.decode(),
        "client_email": "caveau@house.iam.gserviceaccount.com",
        "token_uri": f"http://{address}/token",
    }
    file.write_text(json.dumps(fields))
    return str(file)


@pytest.fixture
def kms(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KmsFixture]:
    google, folder = FakeGoogle(), tmp_path_factory.mktemp("google")
    with (
        serve_json(google.handle) as address,
        serve_fixed_response(http_response("200 OK", '{"name": "pro', missing=40)) as truncating,
    ):
        other = write_service_account(folder / "other.json", OTHER_RSA, address)
        yield KmsFixture(
            seal="gcpckms",
            config={
                "project": "house",
                "region": "europe-west3",
                "key_ring": "caveau",
                "crypto_key": "unseal",
                "credentials": write_service_account(folder / "account.json", google.private, address),
                "endpoint": f"http://{address}/",
            },
            other_key={"crypto_key": "other"},
            failures={
                "failed to authenticate to Google: .*invalid_grant: Invalid JWT Signature": {"credentials": other},
                "failed to read the server's Google Cloud credentials file: .*No such file": {
                    "credentials": "/none.json"
                },
                f"{REFUSING_ADDRESS} cannot be reached": {"endpoint": f"http://{REFUSING_ADDRESS}"},
                "cannot be reached: .*40 more bytes expected": {"endpoint": f"http://{truncating}"},
            },
            rotate_key=google.keys[f"{KEYS}unseal"].rotate,
            secrets=(TOKEN, "PRIVATE KEY"),
        )


class TestGcpCkms(Conformance):
    def test_credentials_may_come_from_the_environment(self, kms, monkeypatch):
        monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", kms.config["credentials"])
        seal = GcpCkmsSeal.from_config({**kms.config, "credentials": ""})
        assert seal.decrypt(*seal.encrypt(ROOT_KEY)) == ROOT_KEY

    def test_a_denied_request_is_not_mistaken_for_a_wrong_key(self, kms, monkeypatch):
        seal = GcpCkmsSeal.from_config(kms.config)
        key, ciphertext = seal.encrypt(ROOT_KEY)
        monkeypatch.setattr(VersionedKey, "decrypt", deny)
        with pytest.raises(KeyServiceError, match="403"):
            seal.decrypt(key, ciphertext)

    def test_a_key_in_the_settings_does_not_need_the_credentials_of_the_server(self, kms):
        def create_client(**settings):
            return CloudKms(Transport(), server_credentials=False, endpoint=kms.config["endpoint"], **settings)

        with pytest.raises(InvalidRequest, match="credentials for Google Cloud must be set"):
            create_client()
        client = create_client(credentials=Path(kms.config["credentials"]).read_text())
        assert client.request(f"{KEYS[4:]}unseal", ":encrypt", {"plaintext": "eA=="})["ciphertext"]
