"""The OCI KMS seal, tested against a fake of its documented REST API and request signatures."""

import json
import re
from base64 import b64decode, b64encode
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.seals.oci_signature import OciRequestSigner
from caveau.storage.seals.ocikms import OciKmsSeal
from caveau.storage.seals.rest import KeyServiceError
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.rsa_keys import OTHER_RSA, RSA
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from .conformance import ROOT_KEY, Conformance
from .fake_kms import ErrorResponse, KmsFixture, VersionedKey, deny, http_response, serve_fixed_response, serve_json

ID = "ocid1.tenancy.oc1..t/ocid1.user.oc1..u/20:3b"
AUTHORIZATION = re.compile(r'Signature version="1",keyId="(.+)",algorithm="rsa-sha256",headers="(.+)",signature="(.+)"')


class FakeOracle:
    def __init__(self) -> None:
        self.private = RSA
        self.keys: dict[str, VersionedKey] = defaultdict(VersionedKey)

    def handle(self, request, body: bytes) -> object:
        key_id, names, signature = AUTHORIZATION.fullmatch(request.headers["Authorization"]).groups()
        assert names == "date (request-target) host content-length content-type x-content-sha256"
        headers = {**{k.lower(): v for k, v in request.headers.items()}, "(request-target)": f"post {request.path}"}
        text = "\n".join(f"{name}: {headers[name]}" for name in names.split()).encode()
        try:
            self.private.public_key().verify(b64decode(signature), text, PKCS1v15(), SHA256())
        except InvalidSignature:
            raise ErrorResponse(
                401, {"code": "NotAuthenticated", "message": "Failed to verify the HTTP(S) Signature"}
            ) from None
        assert key_id == ID
        fields = json.loads(body)
        key = self.keys[fields["keyId"]]
        if request.path == "/20180608/encrypt":
            ciphertext = b64encode(key.encrypt(b64decode(fields["plaintext"]))).decode()
            return {"ciphertext": ciphertext, "keyId": fields["keyId"], "keyVersionId": f"ocid1.v.{key.newest}"}
        assert request.path == "/20180608/decrypt"
        try:
            plaintext = key.decrypt(b64decode(fields["ciphertext"], validate=True))
        except ValueError:
            plaintext = None
        if plaintext is None:
            raise ErrorResponse(400, {"code": "InvalidParameter", "message": "Ciphertext is invalid"})
        return {"plaintext": b64encode(plaintext).decode()}


def write_profile(folder: Path, private: rsa.RSAPrivateKey) -> str:
    """Write an OCI profile and API key as Oracle's console instructs, with a label after the key. Return its path."""
    pem = private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (folder / "api.pem").write_bytes(pem + b"OCI_API_KEY\n")
    tenancy, user, fingerprint = ID.split("/")
    (folder / "config").write_text(
        f"[DEFAULT]\nuser={user}\nfingerprint={fingerprint}\ntenancy={tenancy}\nkey_file={folder}/api.pem\n"
    )
    return str(folder / "config")


@pytest.fixture
def kms(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KmsFixture]:
    oracle = FakeOracle()
    with (
        serve_json(oracle.handle) as address,
        serve_fixed_response(http_response("200 OK", '{"cipher', missing=40)) as truncating,
    ):
        yield KmsFixture(
            seal="ocikms",
            config={
                "key_id": "ocid1.key.oc1.iad.first",
                "crypto_endpoint": f"http://{address}",
                "management_endpoint": f"http://{REFUSING_ADDRESS}",
                "auth_type_api_key": "true",
            },
            environment={"OCI_CONFIG_FILE": write_profile(tmp_path_factory.mktemp("oracle"), oracle.private)},
            other_key={"key_id": "ocid1.key.oc1.iad.second"},
            failures={
                f"{REFUSING_ADDRESS} cannot be reached": {"crypto_endpoint": f"http://{REFUSING_ADDRESS}"},
                "cannot be reached: .*40 more bytes expected": {"crypto_endpoint": f"http://{truncating}"},
            },
            rotate_key=oracle.keys["ocid1.key.oc1.iad.first"].rotate,
        )


class TestOciKms(Conformance):
    def test_a_denied_request_is_not_mistaken_for_a_wrong_key(self, kms, monkeypatch):
        seal = OciKmsSeal.from_config(kms.config)
        key, ciphertext = seal.encrypt(ROOT_KEY)
        monkeypatch.setattr(VersionedKey, "decrypt", deny)
        with pytest.raises(KeyServiceError, match="403"):
            seal.decrypt(key, ciphertext)

    def test_a_missing_profile_is_reported(self, kms, monkeypatch):
        monkeypatch.setenv("OCI_CONFIG_PROFILE", "WORK")
        with pytest.raises(StoreError, match="has no profile WORK"):
            OciKmsSeal.from_config(kms.config).encrypt(ROOT_KEY)

    @pytest.mark.parametrize(("encryption", "problem"), [
        (NoEncryption(), "api.pem is not an RSA key"),
        (BestAvailableEncryption(b"pass phrase"), "api.pem: Password was not given"),
    ])  # fmt: skip
    def test_a_key_file_that_cannot_be_used(self, kms, encryption, problem, tmp_path, monkeypatch):
        monkeypatch.setenv("OCI_CONFIG_FILE", write_profile(tmp_path, RSA))
        key = ec.generate_private_key(ec.SECP256R1())
        (tmp_path / "api.pem").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption))
        with pytest.raises(StoreError, match=problem):
            OciKmsSeal.from_config(kms.config).encrypt(ROOT_KEY)

    def test_a_key_that_oracle_does_not_know(self, kms, tmp_path, monkeypatch):
        monkeypatch.setenv("OCI_CONFIG_FILE", write_profile(tmp_path, OTHER_RSA))
        with pytest.raises(StoreError, match="returned 401: Failed to verify the HTTP"):
            OciKmsSeal.from_config(kms.config).encrypt(ROOT_KEY)

    @pytest.mark.parametrize(("content", "problem"), [
        ("[DEFAULT]\nuser=a", "DEFAULT of .* has no tenancy"),
        ("user=a", "no section headers"),
        ("[DEFAULT]\nuser=\xe9a", "UTF-8"),
    ])  # fmt: skip
    def test_a_profile_that_cannot_be_used(self, kms, content, problem, tmp_path, monkeypatch):
        (tmp_path / "config").write_text(content, "latin-1")
        monkeypatch.setenv("OCI_CONFIG_FILE", str(tmp_path / "config"))
        with pytest.raises(StoreError, match=problem):
            OciKmsSeal.from_config(kms.config).encrypt(ROOT_KEY)


SAMPLE_KEY = b"""-----BEGIN RSA PRIVATE KEY-----
MIICXgIBAAKBgQDCFENGw33yGihy92pDjZQhl0C36rPJj+CvfSC8+q28hxA161QF
NUd13wuCTUcq0Qd2qsBe/2hFyc2DCJJg0h1L78+6Z4UMR7EOcpfdUE9Hf3m/hs+F
UR45uBJeDK1HSFHD8bHKD6kv8FPGfJTotc+2xjJwoYi+1hqp1fIekaxsyQIDAQAB
AoGBAJR8ZkCUvx5kzv+utdl7T5MnordT1TvoXXJGXK7ZZ+UuvMNUCdN2QPc4sBiA
QWvLw1cSKt5DsKZ8UETpYPy8pPYnnDEz2dDYiaew9+xEpubyeW2oH4Zx71wqBtOK
kqwrXa/pzdpiucRRjk6vE6YY7EBBs/g7uanVpGibOVAEsqH1AkEA7DkjVH28WDUg
f1nqvfn2Kj6CT7nIcE3jGJsZZ7zlZmBmHFDONMLUrXR/Zm3pR5m0tCmBqa5RK95u
412jt1dPIwJBANJT3v8pnkth48bQo/fKel6uEYyboRtA5/uHuHkZ6FQF7OUkGogc
mSJluOdc5t6hI1VsLn0QZEjQZMEOWr+wKSMCQQCC4kXJEsHAve77oP6HtG/IiEn7
kpyUXRNvFsDE0czpJJBvL/aRFUJxuRK91jhjC68sA7NsKMGg5OXb5I5Jj36xAkEA
gIT7aFOYBFwGgQAQkWNKLvySgKbAZRTeLBacpHMuQdl1DfdntvAyqpAZ0lY0RKmW
G6aFKaqQfOXKCyWoUiVknQJAXrlgySFci/2ueKlIE1QqIiLSZ8V8OlpFLRnb1pzI
7U1yQXnTAEFYM560yJlzUpOb1V4cScGd365tiSMvxLOvTA==
-----END RSA PRIVATE KEY-----"""
SAMPLE_BODY = b"""{
    "compartmentId": "ocid1.compartment.oc1..aaaaaaaam3we6vgnherjq5q2idnccdflvjsnog7mlr6rtdb25gilchfeyjxa",
    "instanceId": "ocid1.instance.oc1.phx.abuw4ljrlsfiqw6vzzxb43vyypt4pkodawglp3wqxjqofakrwvou52gb6s5a",
    "volumeId": "ocid1.volume.oc1.phx.abyhqljrgvttnlx73nmrwfaux7kcvzfs3s66izvxf2h4lgvyndsdsnoiwr5q"
}"""


def test_the_example_of_oracles_documentation():
    """The POST example from "Request Signatures", which uses the key of draft-cavage-http-signatures-08."""
    url = "https://iaas.us-phoenix-1.oraclecloud.com/20160918/volumeAttachments"
    signature = OciRequestSigner("t/u/f", load_pem_private_key(SAMPLE_KEY, None))
    headers = signature.headers("POST", url, SAMPLE_BODY, "Thu, 05 Jan 2014 21:31:40 GMT")
    assert headers["x-content-sha256"] == "V9Z20UJTvkvpJ50flBzKE32+6m2zJjweHpDMX/U4Uy0="
    assert AUTHORIZATION.fullmatch(headers["authorization"])[3] == (
        "Mje8vIDPlwIHmD/cTDwRxE7HaAvBg16JnVcsuqaNRim23fFPgQfLoOOxae6WqKb1uPjYEl0qIdazWaBy/Ml8DRhqlocMwoSXv0fbukP8J5N80LCm"
        "zT/FFBvIvTB91XuXI3hYfP9Zt1l7S6ieVadHUfqBedWH0itrtPJBgKmrWso="
    )


@pytest.mark.parametrize(("changed", "problem"), [
    ({"auth_type_api_key": "false"}, "instance principals are not supported"),
    ({"auth_type_api_key": "perhaps"}, "auth_type_api_key: cannot parse"),
    ({"crypto_endpoint": "house-crypto.kms"}, "crypto_endpoint must be a URL"),
])  # fmt: skip
def test_invalid_settings_are_reported(changed, problem):
    valid = {"key_id": "ocid1.key", "crypto_endpoint": "https://house-crypto.kms", "auth_type_api_key": "true"}
    with pytest.raises(InvalidRequest, match=problem):
        OciKmsSeal.from_config(valid | changed)
