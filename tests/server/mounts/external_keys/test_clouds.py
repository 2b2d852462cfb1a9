"""External keys in Azure and Google Cloud, tested against fakes of their documented REST APIs."""

import base64
import json
import ssl
from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.storage.seals import test_azurekeyvault as azure
from caveau.tests.storage.seals import test_gcpckms as google
from caveau.tests.storage.seals.conftest import _no_cloud  # noqa: F401
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.rsa_keys import RSA
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed, decode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509 import load_pem_x509_certificate as certificate
from jwt.algorithms import ECAlgorithm, RSAAlgorithm

from .conftest import CONFIGS

INPUT = base64.b64encode(b"release 1.0").decode()
SHA256 = hashes.SHA256()
GOOGLE = {"plugin": "gcpckms", "project": "house", "region": "europe-west3"}
OAEP = padding.OAEP(padding.MGF1(SHA256), SHA256, None)
PAIRS = {"ec": ec.generate_private_key(ec.SECP256R1()), "rsa": RSA}


def _sign(name: str, digest: bytes) -> bytes:
    hashed = Prehashed(SHA256)
    return PAIRS[name].sign(digest, *([ec.ECDSA(hashed)] if name == "ec" else [padding.PKCS1v15(), hashed]))


class Google(google.FakeGoogle):
    def handle(self, request, body):
        if request.path == "/token":
            return super().handle(request, body)
        assert request.headers["Authorization"] == f"Bearer {google.TOKEN}"
        name, _, operation = request.path.removeprefix(google.KEYS).partition("/cryptoKeyVersions/1")
        if name not in PAIRS:
            raise ErrorResponse(404, {"error": {"code": 404, "message": f"CryptoKeyVersion {name} not found."}})
        if operation == "/publicKey":
            public = PAIRS[name].public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
            return {"pem": public.decode()}
        fields = json.loads(body)
        if operation == ":asymmetricDecrypt":
            return {"plaintext": _base64url(PAIRS[name].decrypt(base64.b64decode(fields["ciphertext"]), OAEP))}
        assert operation == ":asymmetricSign"
        return {"signature": _base64url(_sign(name, base64.b64decode(fields["digest"]["sha256"])))}


class Azure(azure.FakeAzure):
    def handle(self, request, body):
        path = request.path.partition("?")[0]
        if not path.startswith("/keys/"):
            return super().handle(request, body)
        assert request.headers["Authorization"] == f"Bearer {azure.TOKEN}"
        _, _, name, version, *operation = path.split("/")
        if name not in PAIRS or version != "1":
            raise ErrorResponse(404, {"error": {"code": "KeyNotFound", "message": f"The key {name} was not found"}})
        if not operation:
            algorithm = ECAlgorithm if name == "ec" else RSAAlgorithm
            jwk = algorithm.to_jwk(PAIRS[name].public_key(), as_dict=True)
            return {"key": {**jwk, "kty": f"{jwk['kty']}-HSM", "key_ops": ["sign"]}}
        fields = json.loads(body)
        value = base64.urlsafe_b64decode(fields["value"] + "==")
        if operation == ["decrypt"]:
            assert fields["alg"] == "RSA-OAEP-256"
            return {"value": _base64url(PAIRS[name].decrypt(value, OAEP))}
        assert (operation, fields["alg"]) == (["sign"], {"ec": "ES256", "rsa": "RS256"}[name])
        signature = _sign(name, value)
        if name == "ec":
            signature = b"".join(number.to_bytes(32) for number in decode_dss_signature(signature))
        return {"value": _base64url(signature)}


def _base64url(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    """Yield, for each plugin: its configuration, a function from a key's name to its settings, and environment
    variables.
    """
    directory, gcp = tmp_path_factory.mktemp("clouds"), Google()
    authority, context = CertificateAuthority(directory), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    pair = authority.issue("azure")
    context.load_cert_chain(pair.cert, pair.key)
    with serve_json(gcp.handle) as http, serve_json(Azure().handle, context) as https:
        account = Path(google.write_service_account(directory / "account.json", gcp.private, http)).read_text()
        location = {"project": "house", "region": "europe-west3", "endpoint": f"http://{http}"}
        application = {"tenant_id": "house", "client_id": azure.CLIENT, "client_secret": azure.SECRET}
        yield {
            "gcpckms": (
                location | {"credentials": account},
                lambda name: {"key_ring": "caveau", "crypto_key": name},
                {},
            ),
            "azurekeyvault": (
                application | {"vault_name": "127", "resource": f"0.0.1:{https.rpartition(':')[2]}"},
                lambda name: {"key_name": name, "key_version": "1"},
                {"AZURE_AUTHORITY_HOST": f"https://{https}", "REQUESTS_CA_BUNDLE": str(authority.pem)},
            ),
        }


@pytest.mark.parametrize("plugin", ["gcpckms", "azurekeyvault"])
async def test_a_ca_and_transit_keys(user, services, plugin, monkeypatch):
    config, key, environment = services[plugin]
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    await user.configure(plugin=plugin, **config)
    stored_config = json.dumps((await user.call("read", f"{CONFIGS}/keys")).data)
    assert "PRIVATE KEY" not in stored_config
    assert azure.SECRET not in stored_config
    for name in PAIRS:
        await user.use(name, "pki", **key(name))
        body = {"external_key_ref": f"keys:{name}", "common_name": name, "ttl": "1000h"}
        root = certificate((await user.post("pki/root/generate/kms", **body))["certificate"].encode())
        root.verify_directly_issued_by(root)
        await user.transit_key(name, **key(name))
        params = {"input": INPUT, "signature_algorithm": "pkcs1v15"}
        signature = (await user.post(f"transit/sign/{name}", **params))["signature"]
        assert (await user.post(f"transit/verify/{name}", **params, signature=signature))["valid"]
    ciphertext = (await user.post("transit/encrypt/rsa", plaintext=INPUT))["ciphertext"]
    assert (await user.post("transit/decrypt/rsa", ciphertext=ciphertext))["plaintext"] == INPUT
    with pytest.raises(InvalidRequest, match=r"returned 404: .*none"):
        await user.use("none", **key("none"))


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        (
            GOOGLE | {"endpoint": "http://127.0.0.1"},
            "are not sent to http://127.0.0.1",
        ),
        (
            GOOGLE | {"credentials": "/etc/passwd"},
            "the JSON key of a service account",
        ),
        (GOOGLE | {"project": ".."}, "is not a valid Google Cloud resource name"),
        ({"plugin": "azurekeyvault", "vault_name": "127.0.0.1/#"}, "vault_name must contain only letters"),
        ({"plugin": "azurekeyvault", "vault_name": "a", "resource": "0.0.1"}, "are not sent to https://a.0.0.1"),
        ({"plugin": "azurekeyvault", "vault_name": "a", "environment": "AZUREMOONCLOUD"}, "environment must be"),
    ],
)
async def test_the_servers_identity_is_not_given_to_others(user, settings, problem):
    """Invalid settings are rejected as well."""
    with pytest.raises(InvalidRequest, match=problem):
        await user.configure(**settings)
