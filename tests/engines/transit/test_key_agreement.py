"""Tests for ``derive-key/``: both parties must derive the same key."""

import base64

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.support.rsa_keys import RSA
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key

PEER = ec.generate_private_key(ec.SECP256R1())
SIZES = {"aes128-gcm96": 16, "aes256-gcm96": 32, "chacha20-poly1305": 32, "xchacha20-poly1305": 32}


def pem(pair) -> str:
    return pair.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


async def create_base_key(transit, **settings) -> ec.EllipticCurvePublicKey:
    key_data = (await transit("update", "keys/base", {"type": "ecdsa-p256", **settings})).data
    return load_pem_public_key(key_data["keys"]["1"]["public_key"].encode())


@pytest.mark.parametrize("kind", SIZES)
async def test_the_peer_makes_the_same_key(transit, kind):
    public = await create_base_key(transit)
    body = {"base_key_name": "base", "peer_public_key": pem(PEER), "derived_key_type": kind}
    assert (await transit("update", "derive-key/k", body)).status == 204
    key = await transit.engine.find(transit.view, "k")
    shared = PEER.exchange(ec.ECDH(), public)
    assert key.latest.material == HKDF(hashes.SHA256(), SIZES[kind], None, None).derive(shared)
    assert (key.type.name, key.imported_key, key.exportable) == (kind, True, False)


async def test_two_parties_derive_the_same_key(transit):
    pairs = {}
    for name in ("alice", "bob"):
        key_data = (await transit("update", f"keys/{name}", type="ecdsa-p521")).data
        pairs[name] = key_data["keys"]["1"]["public_key"]
    for party, other in (("alice", "bob"), ("bob", "alice")):
        await transit("update", f"derive-key/of-{party}", base_key_name=party, peer_public_key=pairs[other])
    plaintext = base64.b64encode(b"hello").decode()
    ciphertext = (await transit("update", "encrypt/of-alice", plaintext=plaintext)).data["ciphertext"]
    assert (await transit("update", "decrypt/of-bob", ciphertext=ciphertext)).data["plaintext"] == plaintext


async def test_another_agreement_is_the_next_version(transit):
    await create_base_key(transit)
    for peer in (PEER, ec.generate_private_key(ec.SECP256R1())):
        await transit("update", "derive-key/k", base_key_name="base", peer_public_key=pem(peer))
    key = await transit.engine.find(transit.view, "k")
    assert key.latest_version == 2
    assert key.versions[1].material != key.versions[2].material
    with pytest.raises(InvalidRequest, match="to a key of type aes256-gcm96"):
        await transit("update", "derive-key/k", base_key_name="base", peer_public_key=pem(PEER),
                      derived_key_type="aes128-gcm96")  # fmt: skip
    for deleted, name in (("k", "k"), ("base", "other")):
        await transit("delete", f"keys/{deleted}/soft-delete")
        with pytest.raises(InvalidRequest, match="soft-deleted"):
            await transit("update", f"derive-key/{name}", base_key_name="base", peer_public_key=pem(PEER))


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ({"peer_public_key": ""}, "peer public key not provided"),
        ({"peer_public_key": "x"}, "failed to parse supplied peer public key PEM"),
        ({"peer_public_key": pem(RSA)}, "is not an ECDSA key"),
        ({"peer_public_key": pem(ec.generate_private_key(ec.SECP384R1()))}, "does not match peer public key curve"),
        ({"base_key_name": "none"}, "specified base key not found"),
        ({"base_key_name": "aes"}, "base key type aes256-gcm96 does not support key agreement"),
        ({"base_key_version": 2}, "higher than the latest"),
        ({"key_derivation_algorithm": "x"}, "key derivation algorithm x not supported"),
        ({"derived_key_type": "x"}, "unknown key type x"),
        ({"derived_key_type": "ed25519"}, "unknown key type ed25519"),
    ],
)
async def test_invalid_requests_are_rejected(transit, body, problem):
    await create_base_key(transit)
    await transit("update", "keys/aes")
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", "derive-key/k", {"base_key_name": "base", "peer_public_key": pem(PEER), **body})
    assert await transit.engine.find(transit.view, "k") is None
