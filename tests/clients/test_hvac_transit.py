"""hvac against the transit secrets engine."""

from base64 import b64decode, b64encode

import hvac
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

pytestmark = pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
MESSAGE, OTHER_MESSAGE = b64encode(b"hello").decode(), b64encode(b"goodbye").decode()


def test_encrypt_and_decrypt(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("transit", path=name)
    engine = root.secrets.transit
    engine.create_key("k", mount_point=name)
    ciphertext = engine.encrypt_data("k", MESSAGE, mount_point=name)["data"]["ciphertext"]
    assert b"hello" not in b64decode(ciphertext.removeprefix("vault:v1:"), validate=True)
    assert engine.decrypt_data("k", ciphertext, mount_point=name)["data"]["plaintext"] == MESSAGE


def test_sign_and_verify(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("transit", path=name)
    engine = root.secrets.transit
    engine.create_key("k", key_type="ed25519", mount_point=name)
    signature = engine.sign_data("k", MESSAGE, mount_point=name)["data"]["signature"]
    for message, valid in ((MESSAGE, True), (OTHER_MESSAGE, False)):
        assert engine.verify_signed_data("k", message, signature, mount_point=name)["data"]["valid"] is valid
    public_key = b64decode(engine.read_key("k", mount_point=name)["data"]["keys"]["1"]["public_key"])
    Ed25519PublicKey.from_public_bytes(public_key).verify(b64decode(signature.removeprefix("vault:v1:")), b"hello")
