"""hvac against the SSH secrets engine."""

import hvac
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


@pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
def test_the_ca_signs_a_user_key(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("ssh", path=name)
    engine = root.secrets.ssh
    ca = engine.submit_ca_information(key_type="ed25519", mount_point=name)["data"]["public_key"]
    engine.create_role("r", key_type="ca", allow_user_certificates=True, allowed_users="ann", mount_point=name)
    key = Ed25519PrivateKey.generate().public_key()
    text = key.public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()
    signed = engine.sign_ssh_key("r", text, valid_principals="ann", mount_point=name)["data"]["signed_key"]
    certificate = serialization.load_ssh_public_identity(signed.encode())
    certificate.verify_cert_signature()
    assert certificate.signature_key() == serialization.load_ssh_public_key(ca.encode())
    assert (certificate.public_key(), certificate.valid_principals) == (key, [b"ann"])
