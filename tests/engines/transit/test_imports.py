"""Tests for importing external keys, wrapped as a client would wrap them."""

import asyncio
import base64
import os
import threading
from dataclasses import replace
from functools import cache, partial

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.transit import keytypes
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, x25519
from cryptography.hazmat.primitives.keywrap import aes_key_wrap_with_padding
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_public_key,
)

PAIRS = {
    "ed25519": ed25519.Ed25519PrivateKey.generate,
    "ecdsa-p256": partial(ec.generate_private_key, ec.SECP256R1()),
    "ecdsa-p384": partial(ec.generate_private_key, ec.SECP384R1()),
    "ecdsa-p521": partial(ec.generate_private_key, ec.SECP521R1()),
    **{f"rsa-{bits}": partial(rsa.generate_private_key, 65537, bits) for bits in (2048, 3072, 4096)},
}
SYMMETRIC = {name: kind.size or 40 for name, kind in keytypes.KEY_TYPES.items() if not kind.family}


@cache
def pair(kind):
    """Return a cached key pair, generated on first use because large ones take seconds."""
    return PAIRS[kind]()


def pkcs8(key) -> bytes:
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())


def pem(key) -> str:
    return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


@pytest.fixture
def wrapped(transit, monkeypatch):
    """Return a function that wraps a key for the mount. The wrapping key is pregenerated, to save time."""
    wrapping_key = pkcs8(pair("rsa-4096"))
    pregenerated = replace(keytypes.KEY_TYPES["rsa-4096"], generate=lambda _: wrapping_key)
    monkeypatch.setitem(keytypes.KEY_TYPES, "rsa-4096", pregenerated)

    async def wrap(key: bytes, hash_=hashes.SHA256) -> str:
        public = load_pem_public_key((await transit("read", "wrapping_key")).data["public_key"].encode())
        assert isinstance(public, rsa.RSAPublicKey)
        transport = os.urandom(32)
        head = public.encrypt(transport, padding.OAEP(padding.MGF1(hash_()), hash_(), None))
        return base64.b64encode(head + aes_key_wrap_with_padding(transport, key)).decode()

    return wrap


async def exported(transit, kind, name="k", **params):
    return (await transit("read", f"export/{kind}/{name}", **params)).data["keys"]


async def test_the_wrapping_key_is_rsa_4096_and_stays(transit):
    first = (await transit("read", "wrapping_key")).data
    key = load_pem_public_key(first["public_key"].encode())
    assert isinstance(key, rsa.RSAPublicKey)
    assert key.key_size == 4096
    assert (await transit("read", "wrapping_key")).data == first
    with pytest.raises(NotFound):
        await transit("read", "keys/wrapping-key")


async def test_concurrent_requests_share_one_wrapping_key_generation(transit, monkeypatch):
    begun, proceed = threading.Event(), threading.Event()
    created = []

    def generate(_):
        begun.set()
        proceed.wait(60)
        created.append(pkcs8(pair("rsa-2048")))
        return created[-1]

    monkeypatch.setitem(keytypes.KEY_TYPES, "rsa-4096", replace(keytypes.KEY_TYPES["rsa-4096"], generate=generate))
    cancelled, *waiting = [asyncio.create_task(transit("read", "wrapping_key")) for _ in range(3)]
    await asyncio.to_thread(begun.wait, 60)
    cancelled.cancel()
    proceed.set()
    responses = await asyncio.gather(*waiting)
    assert [response.data["public_key"] for response in responses] == [pem(pair("rsa-2048"))] * 2
    assert len(created) == 1


@pytest.mark.parametrize("kind", sorted(SYMMETRIC))
async def test_symmetric_keys_are_imported_unchanged(transit, wrapped, kind):
    key = os.urandom(SYMMETRIC[kind])
    response = await transit("update", "keys/k/import", type=kind, ciphertext=await wrapped(key), exportable=True)
    assert response.status == 204
    key_data = (await transit("read", "keys/k")).data
    assert (key_data["type"], key_data["imported_key"], key_data["imported_key_allow_rotation"]) == (kind, True, False)
    assert kind != "hmac" or key_data["key_size"] == 40
    out = {"hmac": "hmac-key", "aes128-cmac": "cmac-key", "aes256-cmac": "cmac-key"}.get(kind, "encryption-key")
    assert await exported(transit, out) == {"1": base64.b64encode(key).decode()}


@pytest.mark.parametrize("kind", sorted(PAIRS))
async def test_key_pairs_are_imported_as_pkcs_8(transit, wrapped, kind):
    key = pair(kind)
    await transit("update", "keys/k/import", type=kind, ciphertext=await wrapped(pkcs8(key)), exportable=True)
    assert await exported(transit, "signing-key", format="der") == {"1": base64.b64encode(pkcs8(key)).decode()}
    assert (await exported(transit, "public-key", format="pem"))["1"].strip() == pem(key).strip()


async def test_a_key_pair_in_version_2_of_pkcs_8(transit, wrapped):
    """Many libraries write Ed25519 keys in this format."""
    key = pair("ed25519")
    der = pkcs8(key).replace(b"\x30\x2e\2\1\0", b"\x30\x51\2\1\1") + b"\x81\x21\0" + key.public_key().public_bytes_raw()
    await transit("update", "keys/k/import", type="ed25519", ciphertext=await wrapped(der), exportable=True)
    assert await exported(transit, "signing-key", format="der") == {"1": base64.b64encode(pkcs8(key)).decode()}


@pytest.mark.parametrize("kind", sorted(PAIRS))
async def test_private_key_can_be_imported_after_the_public_key(transit, wrapped, kind):
    key, other = pair(kind), pair("ed25519" if kind != "ed25519" else "rsa-2048")
    await transit("update", "keys/k/import", type=kind, public_key=pem(key), exportable=True)
    assert (await exported(transit, "public-key", format="pem"))["1"].strip() == pem(key).strip()
    assert await exported(transit, "signing-key") == {"1": ""}
    with pytest.raises(InvalidRequest, match="expected"):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(pkcs8(other)), version=1)
    with pytest.raises(InvalidRequest, match="already has a public key"):
        await transit("update", "keys/k/import_version", public_key=pem(key), version=1)
    await transit("update", "keys/k/import_version", ciphertext=await wrapped(pkcs8(key)), version=1)
    assert await exported(transit, "signing-key", format="der") == {"1": base64.b64encode(pkcs8(key)).decode()}
    with pytest.raises(InvalidRequest, match="private key imported"):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(pkcs8(key)), version=1)


async def test_a_private_key_completes_the_latest_version_if_it_belongs_to_it(transit, wrapped):
    """Otherwise, data encrypted with the public key could not be decrypted."""
    key = pair("rsa-2048")
    await transit("update", "keys/k/import", type="rsa-2048", public_key=pem(key))
    sealed = await transit.encrypt(b"a")
    for latest in (1, 2):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(pkcs8(key)))
        assert (await transit("read", "keys/k")).data["latest_version"] == latest
        assert await transit.decrypt(sealed) == b"a"


async def test_private_key_must_match_the_public_key(transit, wrapped):
    await transit("update", "keys/k/import", type="ecdsa-p256", public_key=pem(pair("ecdsa-p256")))
    other = pkcs8(ec.generate_private_key(ec.SECP256R1()))
    with pytest.raises(InvalidRequest, match="key pair does not match"):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(other), version=1)
    with pytest.raises(InvalidRequest, match="no such key version"):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(other), version=2)
    await transit("update", "keys/k/import_version", ciphertext=await wrapped(other))
    assert (await transit("read", "keys/k")).data["latest_version"] == 2


async def test_imported_key_rotates_only_with_allow_rotation(transit, wrapped):
    await transit("update", "keys/k/import", ciphertext=await wrapped(b"1" * 32), exportable=True)
    await transit("update", "keys/k/import_version", ciphertext=await wrapped(b"2" * 32))
    assert await exported(transit, "encryption-key") == {
        n: base64.b64encode(n.encode() * 32).decode() for n in ("1", "2")
    }
    with pytest.raises(InvalidRequest, match="does not allow rotation"):
        await transit("update", "keys/k/rotate")
    assert "will not be rotated" in (await transit("update", "keys/k/config", auto_rotate_period="2h")).warnings[0]
    await transit("update", "keys/r/import", ciphertext=await wrapped(b"1" * 32), allow_rotation=True)
    assert not (await transit("update", "keys/r/config", auto_rotate_period="2h")).warnings
    rotated = (await transit("update", "keys/r/rotate")).data
    assert (rotated["latest_version"], rotated["imported_key"]) == (2, False)


@pytest.mark.parametrize("name", ["SHA1", "sha224", "SHA384", "SHA512"])
async def test_other_hashes(transit, wrapped, name):
    text = await wrapped(b"k" * 32, getattr(hashes, name.upper()))
    with pytest.raises(InvalidRequest, match="wrapped with a different wrapping key or hash"):
        await transit("update", "keys/k/import", ciphertext=text)
    await transit("update", "keys/k/import", ciphertext=text, hash_function=name)


@pytest.mark.parametrize("kind", ["aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "xchacha20-poly1305", "ed25519"])
async def test_an_imported_key_can_be_derived_from(transit, wrapped, kind):
    raw = pkcs8(pair(kind)) if kind in PAIRS else os.urandom(SYMMETRIC[kind])
    await transit("update", "keys/k/import", type=kind, derived=True, ciphertext=await wrapped(raw))
    key_data = (await transit("read", "keys/k")).data
    assert (key_data["derived"], key_data["kdf"]) == (True, "hkdf_sha256")


@pytest.mark.parametrize(
    "ciphertext",
    ["vault:v1:VvWcSAygryStcC9MGYFHTvBnBmYh3ho/cgSx+TQlayFZ", "vault:v1:tJpjD+Zs8havfPiOw9CVVF3ghCyS3Qz17iXPNMp7NZGo"],
    ids=["vault", "openbao"],
)
async def test_an_imported_key_decrypts_what_another_server_has_encrypted(transit, wrapped, ciphertext):
    """Vault and OpenBao derive keys from imported ones in different ways."""
    await transit("update", "keys/k/import", derived=True, ciphertext=await wrapped(b"k" * 32))
    context = base64.b64encode(b"ctx").decode()
    response = await transit("update", "decrypt/k", ciphertext=ciphertext, context=context)
    assert response.data["plaintext"] == base64.b64encode(b"hello").decode()


async def test_an_hmac_key_is_as_long_as_its_latest_version(transit, wrapped):
    await transit("update", "keys/k/import", type="hmac", allow_rotation=True, ciphertext=await wrapped(b"1" * 32))
    await transit("update", "keys/k/import_version", ciphertext=await wrapped(b"2" * 64))
    assert (await transit("read", "keys/k")).data["key_size"] == 64
    assert (await transit("update", "keys/k/rotate")).data["key_size"] == 64


def damaged_rsa() -> bytes:
    """Return an RSA key with one byte of its private exponent changed."""
    key = pair("rsa-2048")
    exponent = key.private_numbers().d.to_bytes(256)
    return pkcs8(key).replace(exponent[-8:], exponent[-8:-1] + bytes([exponent[-1] ^ 2]))


INVALID_IMPORTS = [
    ({}, "does not support public_key import"),
    ({"type": "rsa-2048"}, "not in PEM format"),
    (
        {"type": "ed25519", "public_key": "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----"},
        "is a private key",
    ),
    ({"type": "rsa-2048", "public_key": pem(pair("rsa-3072"))}, "expected rsa-2048, got rsa-3072"),
    ({"type": "rsa-2048", "public_key": pem(pair("ed25519"))}, "expected rsa-2048, got ed25519"),
    ({"type": "ecdsa-p256", "public_key": pem(pair("ecdsa-p384"))}, "expected P-256, got P-384"),
    (
        {"type": "ecdsa-p256", "public_key": pem(ec.generate_private_key(ec.SECP256K1()))},
        "expected P-256, got secp256k1",
    ),
    ({"type": "ed25519", "public_key": pem(x25519.X25519PrivateKey.generate())}, "got another kind of key"),
    ({"type": "ed25519", "public_key": pem(pair("ed25519")), "derived": True}, "derived from a public key"),
    ({"type": "nonsense"}, "unknown key type"),
    ({"ciphertext": "!"}, "illegal base64 data"),
    ({"ciphertext": "AAAA"}, "too short"),
    ({"key": b"k" * 16}, "invalid key size 16 bytes"),
    ({"key": b"k" * 31, "type": "hmac"}, "invalid key size 31 bytes"),
    ({"key": b"k" * 513, "type": "hmac"}, "invalid key size 513 bytes"),
    ({"key": b"k" * 32, "type": "ed25519"}, "not a private key in PKCS #8"),
    ({"key": damaged_rsa(), "type": "rsa-2048"}, "its RSA parameters are inconsistent"),
    ({"key": pkcs8(pair("ed25519")), "type": "rsa-2048"}, "expected rsa-2048, got ed25519"),
    ({"key": pkcs8(pair("ecdsa-p256")), "type": "ecdsa-p256", "derived": True}, "derivation is not supported"),
    ({"key": b"k" * 32, "hash_function": "MD5"}, "unknown hash function"),
    ({"key": b"k" * 32, "auto_rotate_period": "2h"}, "allow_rotation must be set"),
    ({"key": b"k" * 32, "auto_rotate_period": "1m", "allow_rotation": True}, "at least an hour"),
    ({"key": b"k" * 32, "derived": True, "convergent_encryption": True}, "convergent"),
]


@pytest.mark.parametrize(("given", "problem"), INVALID_IMPORTS, ids=[problem for _, problem in INVALID_IMPORTS])
async def test_rejected_import_leaves_no_key(transit, wrapped, given, problem):
    given = dict(given)
    if key := given.pop("key", None):
        given["ciphertext"] = await wrapped(key)
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", "keys/k/import", given)
    with pytest.raises(NotFound, match="no key found with name k"):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(b"k" * 32))


async def test_an_existing_key_is_not_replaced(transit, wrapped):
    await transit("update", "keys/k")
    # Clients look for "use import-version" in the message, and then import a new version.
    with pytest.raises(InvalidRequest, match="cannot be used with an existing key; use import-version"):
        await transit("update", "keys/k/import", ciphertext=await wrapped(b"k" * 32))
    with pytest.raises(InvalidRequest, match="only be used with an imported key"):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(b"k" * 32))


async def test_soft_deleted_key_gets_no_versions(transit, wrapped):
    await transit("update", "keys/k/import", ciphertext=await wrapped(b"k" * 32))
    await transit("delete", "keys/k/soft-delete")
    with pytest.raises(InvalidRequest, match="soft-deleted"):
        await transit("update", "keys/k/import_version", ciphertext=await wrapped(b"k" * 32))


async def test_text_that_openbao_encrypted_with_a_derived_key_can_be_decrypted(transit, wrapped):
    await transit("update", "keys/k/import", derived=True, ciphertext=await wrapped(b"k" * 32))
    ciphertext = "vault:v1:nNzp3pE2Jn6dWq+mqX7sctlOuHePqCJqj60VxPaG62rI"
    assert await transit.decrypt(ciphertext, context=base64.b64encode(b"ctx").decode()) == b"hello"
