"""Tests for CA keys: generation, import and multiple issuers. Private keys are never returned."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.ssh import Ssh
from caveau.engines.ssh.keys import parse_private
from caveau.tests.support.rsa_keys import RSA, RSA_WITH_COMPOSITE_FACTOR
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
)  # fmt: skip

from .conftest import ED25519, public_key_line

FORMATS = PrivateFormat.OpenSSH, PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL


def pem(key, form=PrivateFormat.OpenSSH, encryption=None) -> str:
    return key.private_bytes(Encoding.PEM, form, encryption or NoEncryption()).decode()


@pytest.mark.parametrize(("key", "form"), [
    (ed25519.Ed25519PrivateKey.generate(), PrivateFormat.OpenSSH),
    *((ec.generate_private_key(ec.SECP256R1()), form) for form in FORMATS),
    *((RSA, form) for form in FORMATS),
])  # fmt: skip
async def test_an_imported_key_signs_and_is_not_shown(ssh, key, form):
    await ssh("delete", "config/ca")
    private = pem(key, form)
    response = await ssh(
        "update", "config/ca", private_key=private, public_key=f" {public_key_line(key)}", issuer_name="mine"
    )
    assert response.data["public_key"] == public_key_line(key)
    await ssh.remount(Ssh)
    responses = [response.data, (await ssh("read", "config/ca")).data, (await ssh("list", "issuers")).data]
    assert private.splitlines()[1] not in str(responses)
    assert (await ssh("read", "public_key")).body == public_key_line(key).encode()
    again = await ssh("update", "issuers/import/mine", private_key=private)
    assert again.data == response.data
    assert again.warnings


async def test_keys_with_escaped_newlines(ssh):
    await ssh("delete", "config/ca")
    key = ed25519.Ed25519PrivateKey.generate()
    private, public = (text.replace("\n", "\\n") for text in (pem(key), public_key_line(key)))
    response = await ssh("update", "config/ca", private_key=private, public_key=public)
    assert response.data["public_key"] == public_key_line(key)


@pytest.mark.parametrize(("fields", "problem"), [
    ({"private_key": "x"}, "could not parse private_key"),
    ({"private_key": pem(ed25519.Ed25519PrivateKey.generate(), encryption=BestAvailableEncryption(b"x"))},
     "passphrase"),
    ({"private_key": pem(ed25519.Ed25519PrivateKey.generate()), "public_key": ED25519}, "does not belong"),
    ({"private_key": pem(rsa.generate_private_key(65537, 1024))}, "not a valid RSA key"),
    ({"private_key": pem(ec.generate_private_key(ec.SECP256K1()), PrivateFormat.PKCS8)}, "unsupported curve"),
    ({"public_key": ED25519}, "only one of"),
    ({"generate_signing_key": False}, "missing public_key"),
    ({"key_type": "rsa", "key_bits": 1024}, "weak rsa key"),
    ({"key_type": "ec", "key_bits": 300}, "unknown ECDSA"),
    ({"key_type": "dsa"}, "unknown ssh key pair algorithm"),
])  # fmt: skip
async def test_invalid_keys_are_rejected(ssh, fields, problem):
    await ssh("delete", "config/ca")
    with pytest.raises(InvalidRequest, match=problem) as refused:
        await ssh("update", "config/ca", fields)
    assert "PRIVATE" not in str(refused.value)


@pytest.mark.slow
@pytest.mark.parametrize("fields", [
    {}, {"generate_signing_key": True}, {"key_type": "ed25519", "issuer_name": "new"},
    {"private_key": pem(ed25519.Ed25519PrivateKey.generate())},
])  # fmt: skip
async def test_second_ca_does_not_replace_the_first(ssh, fields):
    trusted = (await ssh("read", "public_key")).body
    with pytest.raises(InvalidRequest, match="keys are already configured"):
        await ssh("update", "config/ca", fields)
    assert (await ssh("read", "public_key")).body == trusted
    assert len((await ssh("list", "issuers")).data["keys"]) == 1
    await ssh("delete", "config/ca")
    assert (await ssh("update", "config/ca", fields)).data["public_key"].encode() != trusted


async def test_same_ca_can_be_written_again(ssh):
    """Some clients write the whole configuration every time."""
    key = pem(ed25519.Ed25519PrivateKey.generate())
    await ssh("delete", "config/ca")
    response = await ssh("update", "config/ca", private_key=key)
    assert (await ssh("update", "config/ca", private_key=key)).data == response.data
    await ssh("update", "issuers/import/next", key_type="ed25519")
    await ssh("update", "config/issuers", default="next")
    with pytest.raises(InvalidRequest, match="keys are already configured"):
        await ssh("update", "config/ca", private_key=key)


async def test_a_role_can_name_one_of_several_issuers(ssh):
    first = (await ssh("read", "config/ca")).data["issuer_id"]
    second = (await ssh("update", "issuers/import/new", key_type="ed25519")).data["issuer_id"]
    assert (await ssh("read", "config/issuers")).data == {"default": first}
    await ssh.role(allowed_users="*", issuer_ref="new")
    assert (await ssh("update", "sign/r", public_key=ED25519, valid_principals="a")).data["issuer_id"] == second
    await ssh("update", "config/issuers", default="new")
    await ssh("update", "issuer/default", issuer_name="newer")
    assert (await ssh("read", "issuer/newer")).data["issuer_id"] == second
    assert (await ssh("list", "issuers", limit=1)).data["keys"] == [min(first, second)]
    assert (await ssh("delete", "issuer/newer")).warnings
    with pytest.raises(NotFound, match="no default issuer"):
        await ssh("read", "public_key")
    with pytest.raises(InvalidRequest) as caught:
        await ssh("read", "config/ca")
    assert caught.value.messages == ["no default issuer currently configured", "keys haven't been configured yet"]
    await ssh("delete", "config/ca")
    with pytest.raises(NotFound):
        await ssh("list", "issuers")


@pytest.mark.parametrize(("name", "problem"), [
    ("default", "reserved"), ("a b", "invalid characters"), ("taken", "already in use"),
])  # fmt: skip
async def test_invalid_issuer_names_are_rejected(ssh, name, problem):
    await ssh("update", "issuers/import/taken", key_type="ed25519")
    with pytest.raises(InvalidRequest, match=problem):
        await ssh("update", "issuers/import", issuer_name=name, key_type="ed25519")


async def test_a_key_that_belongs_in_an_hsm_is_not_created_here(ssh):
    await ssh("delete", "config/ca")
    with pytest.raises(
        InvalidRequest, match="managed_key_name is not supported: this engine does not support managed keys"
    ):
        await ssh("update", "config/ca", managed_key_name="hsm")
    assert not await ssh.keys()
    await ssh("update", "config/ca", managed_key_name="", key_type="ed25519")  # as Terraform sends it


def test_an_openssh_rsa_key_is_validated_without_holding_the_gil():
    """OpenSSL's check blocks the event loop for seconds. The error message shows which check has rejected the key."""
    text = RSA_WITH_COMPOSITE_FACTOR.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode()
    with pytest.raises(InvalidRequest, match="not a valid RSA key"):
        parse_private(text)
