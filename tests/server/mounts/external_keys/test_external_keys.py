"""The pki engine signs with keys in an HSM, as emulated by SoftHSM."""

import asyncio
import base64
import subprocess

import pkcs11
import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals import cloudhsm
from caveau.tests.support.tools import require
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from pkcs11.util.ec import encode_named_curve_parameters

MODULE, PIN = "/usr/lib/softhsm/libsofthsm2.so", "73519"
CONFIGS = "sys/external-keys/configs"
HSM = {"plugin": "pkcs11", "lib": "softhsm", "token_label": "keys", "pin": PIN}


@pytest.fixture(scope="module")
def module(tmp_path_factory):
    """Yield the path of a PKCS #11 library whose token has an EC, an RSA and an AES key."""
    require("softhsm2-util")
    home = tmp_path_factory.mktemp("softhsm")
    (home / "softhsm2.conf").write_text(f"directories.tokendir = {home}\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SOFTHSM2_CONF", str(home / "softhsm2.conf"))
        command = ["softhsm2-util", "--init-token", "--free", "--label", "keys", "--pin", PIN, "--so-pin", "1234"]
        subprocess.run(command, check=True, capture_output=True)
        library = pkcs11.lib(MODULE)
        with library.get_token(token_label="keys").open(True, PIN) as session:
            curve = {pkcs11.Attribute.EC_PARAMS: encode_named_curve_parameters("secp256r1")}
            parameters = session.create_domain_parameters(pkcs11.KeyType.EC, curve, local=True)
            parameters.generate_keypair(label="ec", store=True)
            session.generate_keypair(pkcs11.KeyType.RSA, 2048, label="rsa", id=b"\x12", store=True)
            session.generate_key(pkcs11.KeyType.AES, 256, label="aes", store=True)
        library.finalize()
        yield MODULE


@pytest.fixture
async def server(module):
    server = await Server(kms_libraries={"softhsm": module}).start(("pki",))
    await server.call("update", f"{CONFIGS}/hsm", HSM)
    yield server
    await server.seal()


async def use(server, key, **settings):
    """Register a key of the HSM and grant the pki mount access to it."""
    await server.call("update", f"{CONFIGS}/hsm/keys/{key}", settings or {"label": key})
    await server.call("update", f"{CONFIGS}/hsm/keys/{key}/grants/pki")


@pytest.mark.parametrize(("key", "more"), [("ec", {}), ("rsa", {}), ("rsa", {"use_pss": True})])
async def test_a_ca_whose_key_stays_in_the_hsm(server, key, more):
    await use(server, key)

    async def post(path, **body):
        return (await server.call("update", f"pki/{path}", body)).data

    named = {"external_key_ref": f"hsm:{key}", "common_name": "Root", "ttl": "1000h"}
    root = x509.load_pem_x509_certificate((await post("root/generate/kms", **named, **more))["certificate"].encode())
    root.verify_directly_issued_by(root)
    pki_key = (await server.call("read", "pki/key/default")).data
    assert pki_key["key_type"] == "external-key"
    assert (await post("keys/generate/kms", external_key_ref=f"hsm:{key}"))["key_id"] == pki_key["key_id"]
    assert x509.load_pem_x509_csr((await post("intermediate/generate/kms", **named))["csr"].encode()).is_signature_valid
    await post("roles/any", allow_any_name=True, key_type="ec", **more)
    issued = await post("issue/any", common_name="a.example.com", ttl="1h")
    leaf = x509.load_pem_x509_certificate(issued["certificate"].encode())
    leaf.verify_directly_issued_by(root)
    await post("revoke", serial_number=issued["serial_number"])
    crl = x509.load_der_x509_crl((await server.call("read", "pki/crl")).body)
    assert crl.is_signature_valid(root.public_key())
    assert [revoked.serial_number for revoked in crl] == [leaf.serial_number]
    if not more:
        ocsp_request = ocsp.OCSPRequestBuilder().add_certificate(leaf, root, hashes.SHA256()).build()
        encoded = base64.b64encode(ocsp_request.public_bytes(Encoding.DER)).decode()
        response = await server.call("read", f"pki/ocsp/{encoded}")
        assert ocsp.load_der_ocsp_response(response.body).certificate_status == ocsp.OCSPCertStatus.REVOKED


async def test_only_mounts_with_permission_use_a_key(server):
    await use(server, "ec")
    body = {"external_key_ref": "hsm:ec", "common_name": "Root"}
    await server.call("update", "sys/mounts/other", {"type": "pki"})
    with pytest.raises(InvalidRequest, match='mount "other/" is missing grant for key "hsm:ec"'):
        await server.call("update", "other/root/generate/kms", body)
    await server.call("update", "pki/root/generate/kms", body)
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec"})
    assert (await server.call("list", f"{CONFIGS}/hsm/keys/ec/grants")).data == {"keys": ["pki/"]}
    await server.call("delete", f"{CONFIGS}/hsm/keys/ec/grants/pki")
    with pytest.raises(InvalidRequest, match="missing grant"):
        await server.call("update", "pki/issue/any", {"common_name": "a.b", "ttl": "1h"})


async def test_a_symmetric_key_signs_no_certificates(server):
    await use(server, "aes")
    with pytest.raises(InvalidRequest, match="must be an RSA or an EC key"):
        await server.call("update", "pki/root/generate/kms", {"external_key_ref": "hsm:aes", "common_name": "Root"})


async def test_settings_are_shown_changed_and_deleted(server):
    await use(server, "rsa", id="0x12")
    assert (await server.call("read", f"{CONFIGS}/hsm")).data == {**HSM, "pin": "(redacted)"}
    assert (await server.call("read", f"{CONFIGS}/hsm/keys/rsa")).data == {"id": "0x12"}
    await server.call("patch", f"{CONFIGS}/hsm/keys/rsa", {"id": None, "label": "rsa"})
    assert (await server.call("read", f"{CONFIGS}/hsm/keys/rsa")).data == {"label": "rsa"}
    assert (await server.call("list", f"{CONFIGS}/hsm/keys")).data == {"keys": ["rsa"]}
    await server.call("delete", f"{CONFIGS}/hsm")
    for path in (CONFIGS, f"{CONFIGS}/hsm/keys"):
        with pytest.raises(NotFound):
            await server.call("list", path)


@pytest.mark.parametrize(
    ("path", "body", "problem"),
    [
        ("a", {}, 'missing required field "plugin"'),
        ("a", {"plugin": "kmip"}, "unknown plugin: kmip"),
        ("a", {**HSM, "lib": "/usr/lib/other.so"}, "must be the name of a kms_library"),
        ("a", {**HSM, "token_label": ""}, "token_label, serial and slot"),
        ("a", {**HSM, "token_label": "lost"}, "no such token: lost"),
        ("a", {**HSM, "colour": "red"}, "unknown setting 'colour'"),
        ("hsm/keys/k", {"label": "lost"}, "has no public key 'lost'"),
        ("hsm/keys/k", {}, "id or label is required"),
        ("none/keys/k", {"label": "ec"}, 'config "none" does not exist'),
        ("hsm/keys/k/grants/pki", {}, 'key "k" not found'),
    ],
)
async def test_invalid_settings_are_reported(server, path, body, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", f"{CONFIGS}/{path}", body)


async def test_a_wrong_pin_is_tried_only_once(server):
    """HSM tokens lock after a few wrong PINs."""
    for _ in range(2):
        with pytest.raises(InvalidRequest, match="rejected the PIN; it will not be retried"):
            await server.call("update", f"{CONFIGS}/a", {**HSM, "pin": "00000"})


async def test_transit_encrypts_with_a_key_in_cloudhsm(module, tmp_path):
    server = await Server(kms_libraries={"softhsm": await asyncio.to_thread(cloudhsm.build, tmp_path)}).start(
        ("transit",)
    )
    await server.call("update", f"{CONFIGS}/hsm", HSM)
    await server.call("update", f"{CONFIGS}/hsm/keys/aes", {"label": "aes"})
    await server.call("update", f"{CONFIGS}/hsm/keys/aes/grants/transit")
    await server.call("update", "transit/keys/aes", {"type": "external-key", "external_key_ref": "hsm:aes"})
    text = {"plaintext": base64.b64encode(b"x").decode(), "associated_data": base64.b64encode(b"about").decode()}
    sealed = [(await server.call("update", "transit/encrypt/aes", text)).data["ciphertext"] for _ in range(2)]
    assert sealed[0][:24] != sealed[1][:24]  # The nonces differ.
    for ciphertext in sealed:
        params = {"ciphertext": ciphertext, "associated_data": text["associated_data"]}
        assert (await server.call("update", "transit/decrypt/aes", params)).data["plaintext"] == text["plaintext"]
    await server.seal()
