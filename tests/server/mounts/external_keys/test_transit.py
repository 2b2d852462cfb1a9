"""Transit keys that stay in an HSM, as emulated by SoftHSM."""

import base64
import hashlib
import json

import pytest
from caveau.common.errors import InvalidRequest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, utils
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from .conftest import CONFIGS
from .test_external_keys import HSM, module  # noqa: F401

INPUT = base64.b64encode(b"release 1.0").decode()
DIGEST = base64.b64encode(hashlib.sha256(b"release 1.0").digest()).decode()
SHA256 = hashes.SHA256()
EXTERNAL = {"type": "external-key", "external_key_ref": "keys:ec"}


@pytest.fixture(scope="module")
def libraries(module):  # noqa: F811
    return {"softhsm": module}


@pytest.fixture
async def hsm(user):
    await user.configure(**HSM)
    return user


async def public_key(hsm, name):
    return load_pem_public_key((await hsm.call("read", f"transit/export/public-key/{name}")).data["keys"]["1"].encode())


@pytest.mark.parametrize(
    ("name", "how", "arguments"),
    [
        ("ec", {}, (ec.ECDSA(SHA256),)),
        ("ec", {"input": DIGEST, "prehashed": True}, (ec.ECDSA(SHA256),)),
        ("rsa", {}, (padding.PSS(padding.MGF1(SHA256), 32), SHA256)),
        ("rsa", {"signature_algorithm": "pkcs1v15"}, (padding.PKCS1v15(), SHA256)),
    ],
)
async def test_signatures(hsm, name, how, arguments):
    key = await hsm.transit_key(name, label=name)
    assert (key["type"], key["keys"]) == ("external-key", {"1": f"keys:{name}"})
    body = {"input": INPUT, **how}
    signed = await hsm.post(f"transit/sign/{name}", **body)
    signature = base64.b64decode(signed["signature"].removeprefix("vault:v1:"))
    (await public_key(hsm, name)).verify(signature, b"release 1.0", *arguments)
    assert (await hsm.post(f"transit/verify/{name}", **body, signature=signed["signature"]))["valid"]


async def test_a_batch_and_the_format_of_json_web_signatures(hsm):
    await hsm.transit_key("ec", label="ec")
    response = await hsm.post("transit/sign/ec", batch_input=[{"input": INPUT}, {}], marshaling_algorithm="jws")
    good, bad = response["batch_results"]
    raw = base64.urlsafe_b64decode(good["signature"].removeprefix("vault:v1:") + "==")
    numbers = (int.from_bytes(raw[:32]), int.from_bytes(raw[32:]))
    (await public_key(hsm, "ec")).verify(utils.encode_dss_signature(*numbers), b"release 1.0", ec.ECDSA(SHA256))
    assert bad["error"] == "missing input"


async def test_encryption(hsm):
    """Decryption also works after rotating to a key of another type."""
    await hsm.transit_key("aes", label="aes")
    sealed = (await hsm.post("transit/encrypt/aes", plaintext=INPUT))["ciphertext"]
    bound = (await hsm.post("transit/encrypt/aes", plaintext=INPUT, associated_data=INPUT))["ciphertext"]
    await hsm.use("rsa", label="rsa")
    rotated = await hsm.post("transit/keys/aes/rotate", external_key_ref="keys:rsa")
    assert rotated["keys"] == {"1": "keys:aes", "2": "keys:rsa"}
    assert (await hsm.post("transit/decrypt/aes", ciphertext=sealed))["plaintext"] == INPUT
    assert (await hsm.post("transit/decrypt/aes", ciphertext=bound, associated_data=INPUT))["plaintext"] == INPUT
    with pytest.raises(InvalidRequest, match='failed to use external key "keys:aes"'):
        await hsm.post("transit/decrypt/aes", ciphertext=bound)
    both = await hsm.post("transit/decrypt/aes", batch_input=[{"ciphertext": sealed}, {"ciphertext": sealed}])
    assert [item["plaintext"] for item in both["batch_results"]] == [INPUT, INPUT]
    data_key = await hsm.post("transit/datakey/plaintext/aes", key_version=1)
    assert (await hsm.post("transit/decrypt/aes", ciphertext=data_key["ciphertext"]))["plaintext"] == data_key[
        "plaintext"
    ]
    assert (await hsm.post("transit/rewrap/aes", ciphertext=sealed))["ciphertext"].startswith("vault:v2:")


async def test_a_key_that_may_no_longer_be_used_or_is_gone(hsm):
    await hsm.transit_key("ec", label="ec")
    signature = (await hsm.post("transit/sign/ec", input=INPUT))["signature"]
    await hsm.call("delete", f"{CONFIGS}/keys/keys/ec/grants/transit")
    with pytest.raises(InvalidRequest, match='mount "transit/" is missing grant for key "keys:ec"'):
        await hsm.post("transit/sign/ec", input=INPUT)
    await hsm.use("ec", label="ec")
    await hsm.configure(**HSM | {"token_label": "unplugged", "verify": False})
    with pytest.raises(InvalidRequest, match=r'failed to use external key "keys:ec": .* has no such token: unplugged'):
        await hsm.post("transit/sign/ec", input=INPUT)
    assert (await hsm.post("transit/verify/ec", input=INPUT, signature=signature))["valid"]


async def test_the_key_does_not_leave_the_hsm(hsm):
    await hsm.transit_key("ec", label="ec")
    await hsm.post("transit/keys/ec/config", exportable=True, allow_plaintext_backup=True)
    for path in ("export/signing-key/ec", "byok-export/ec/ec", "backup/ec"):
        with pytest.raises(InvalidRequest):
            await hsm.call("read", f"transit/{path}")
    assert HSM["pin"] not in json.dumps((await hsm.call("read", f"{CONFIGS}/keys")).data)


@pytest.mark.parametrize(
    ("path", "body", "problem"),
    [
        ("keys/a", {"type": "external-key"}, "must provide external_key_ref"),
        ("keys/a", {"external_key_ref": "keys:ec"}, "must provide type=external-key"),
        (
            "keys/a",
            EXTERNAL | {"auto_rotate_period": "2h"},
            "auto-rotation",
        ),
        ("keys/a", EXTERNAL | {"derived": True}, "derivation"),
        ("keys/a", {"type": "external-key", "external_key_ref": "keys:none"}, "does not exist"),
        ("keys/ec/rotate", {}, "must provide external_key_ref"),
        ("keys/ec/config", {"auto_rotate_period": "2h"}, "must be disabled on external keys"),
        ("keys/a/import", {"type": "external-key", "ciphertext": "AAAA"}, "unknown key type"),
        ("encrypt/ec", {"plaintext": INPUT}, "is an EC key, so it does not encrypt"),
        ("encrypt/a", {"plaintext": INPUT, "type": "external-key"}, "unknown key type"),
        ("sign/aes", {"input": INPUT}, "is symmetric, so it does not sign"),
        ("sign/rsa", {"input": INPUT, "salt_length": 20}, "salt_length=hash"),
        ("sign/rsa", {"input": INPUT, "prehashed": True}, "length of a sha256 digest"),
        ("sign/rsa", {"input": INPUT, "hash_algorithm": "sha3-256"}, "do not support sha3-256"),
    ],
)
async def test_invalid_requests_are_reported(hsm, path, body, problem):
    for name in ("ec", "rsa", "aes"):
        await hsm.transit_key(name, label=name)
    with pytest.raises(InvalidRequest, match=problem):
        await hsm.post(f"transit/{path}", **body)
