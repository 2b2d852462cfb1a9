import base64

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.transit.keytypes import KEY_TYPES
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    load_der_private_key,
    load_der_public_key,
    load_pem_private_key,
    load_pem_public_key,
)

PAIRS = {
    "ed25519": ed25519.Ed25519PrivateKey,
    "ecdsa-p256": ec.EllipticCurvePrivateKey,
    "ecdsa-p384": ec.EllipticCurvePrivateKey,
    "ecdsa-p521": ec.EllipticCurvePrivateKey,
    "rsa-2048": rsa.RSAPrivateKey,
}
SYMMETRIC = {"aes128-gcm96": 16, "aes256-gcm96": 32, "chacha20-poly1305": 32, "xchacha20-poly1305": 32}


async def export(transit, kind, name="k", **params):
    return (await transit("read", f"export/{kind}/{name}", **params)).data["keys"]["1"]


@pytest.mark.parametrize(("type_", "size"), SYMMETRIC.items())
async def test_symmetric_keys_in_base64(transit, type_, size):
    await transit("update", "keys/k", type=type_, exportable=True)
    data = (await transit("read", "export/encryption-key/k")).data
    assert (data["name"], data["type"]) == ("k", type_)
    assert len(base64.b64decode(data["keys"]["1"])) == size
    assert await export(transit, "encryption-key", format="raw") == data["keys"]["1"]
    assert len(base64.b64decode(await export(transit, "hmac-key"))) == 32


@pytest.mark.parametrize(("type_", "of"), PAIRS.items())
async def test_pairs_in_every_format(transit, type_, of):
    await transit("update", "keys/k", type=type_, exportable=True)
    from_der = load_der_private_key(base64.b64decode(await export(transit, "signing-key", format="der")), None)
    from_pem = load_pem_private_key((await export(transit, "signing-key", format="pem")).encode(), None)
    public_der = load_der_public_key(base64.b64decode(await export(transit, "public-key", format="der")))
    public_pem = load_pem_public_key((await export(transit, "public-key", format="pem")).encode())
    assert isinstance(from_der, of)
    assert from_der.public_key() == from_pem.public_key() == public_der == public_pem
    usual, usual_public = await export(transit, "signing-key"), await export(transit, "public-key")
    if type_ == "ed25519":
        assert usual == base64.b64encode(from_der.private_bytes_raw() + public_der.public_bytes_raw()).decode()
        assert usual_public == base64.b64encode(public_der.public_bytes_raw()).decode()
        assert await export(transit, "signing-key", format="raw") == usual
        assert await export(transit, "public-key", format="raw") == usual_public
    else:
        assert usual.startswith(f"-----BEGIN {'RSA' if type_.startswith('rsa') else 'EC'} PRIVATE KEY-----")
        assert load_pem_private_key(usual.encode(), None).public_key() == public_der
        assert usual_public == await export(transit, "public-key", format="pem")
        for kind in ("signing-key", "public-key"):
            with pytest.raises(InvalidRequest, match="unknown key format"):
                await export(transit, kind, format="raw")


async def test_keys_for_macs(transit):
    await transit("update", "keys/k", type="hmac", key_size=64, exportable=True)
    assert len(base64.b64decode(await export(transit, "hmac-key"))) == 64
    await transit("update", "keys/c", type="aes256-cmac", exportable=True)
    assert len(base64.b64decode(await export(transit, "cmac-key", "c"))) == 32


@pytest.mark.parametrize(
    ("type_", "kind", "format_", "problem"),
    [
        ("aes256-gcm96", "signing-key", "", "signing not supported"),
        ("aes256-gcm96", "public-key", "", "unknown key type aes256-gcm96 for export type public-key"),
        ("aes256-gcm96", "certificate-chain", "", "do not support signing"),
        ("aes256-gcm96", "encryption-key", "pem", "unknown format"),
        ("aes256-gcm96", "hmac-key", "der", "unknown format"),
        ("aes256-gcm96", "cmac-key", "", "CMAC not supported"),
        ("aes256-gcm96", "secret-key", "", "invalid export type"),
        ("aes256-gcm96", "encryption-key", "jwk", "invalid format"),
        ("ed25519", "encryption-key", "", "encryption not supported"),
        ("ed25519", "certificate-chain", "", "does not have a certificate chain"),
    ],
)
async def test_exports_of_missing_parts_are_rejected(transit, type_, kind, format_, problem):
    await transit("update", "keys/k", type=type_, exportable=True)
    with pytest.raises(InvalidRequest, match=problem):
        await export(transit, kind, format=format_)


async def test_non_exportable_key_exports_only_its_public_key(transit):
    await transit("update", "keys/k", type="ed25519")
    assert await export(transit, "public-key")
    for kind in ("signing-key", "hmac-key"):
        with pytest.raises(InvalidRequest, match="not exportable"):
            await export(transit, kind)
    with pytest.raises(NotFound):
        await export(transit, "signing-key", "none")


async def test_versions(transit):
    await transit("update", "keys/k", exportable=True)
    await transit("update", "keys/k/rotate")
    both = (await transit("read", "export/encryption-key/k")).data["keys"]
    assert list(both) == ["1", "2"]
    for version, number in (("1", "1"), ("2", "2"), ("latest", "2")):
        data = (await transit("read", f"export/encryption-key/k/{version}")).data["keys"]
        assert data == {number: both[number]}
    await transit("update", "keys/k/config", min_decryption_version=2)
    assert list((await transit("read", "export/encryption-key/k")).data["keys"]) == ["2"]
    with pytest.raises(InvalidRequest, match="below minimum"):
        await transit("read", "export/encryption-key/k/1")
    for version, problem in (("0", "below minimum"), ("-1", "below"), ("3", "does not exist"), ("x", "invalid key ver"),
                             ("1/2", "invalid key version")):  # fmt: skip
        with pytest.raises(InvalidRequest, match=problem):
            await transit("read", f"export/encryption-key/k/{version}")


async def test_soft_deleted_key_is_not_exported(transit):
    await transit("update", "keys/k", exportable=True)
    await transit("delete", "keys/k/soft-delete")
    with pytest.raises(InvalidRequest, match="soft-deleted"):
        await export(transit, "encryption-key")


# byok-export


@pytest.fixture
async def destination(transit):
    """An RSA key that stands in for the wrapping key of another mount."""
    await transit("update", "keys/destination", type="rsa-2048", exportable=True)


@pytest.mark.slow
@pytest.mark.parametrize("type_", sorted(KEY_TYPES.keys() - {"rsa-3072", "rsa-4096"}))
async def test_a_wrapped_key_is_what_the_destination_imports(transit, destination, monkeypatch, type_):
    await transit("update", "keys/k", type=type_, exportable=True, key_size=48 if type_ == "hmac" else 0)
    kind = next(k for k in ("encryption-key", "signing-key", "cmac-key", "hmac-key") if _supports_export(type_, k))
    private = base64.b64decode(await export(transit, "encryption-key", "destination", format="der"))
    monkeypatch.setattr(transit.engine, "_get_wrapping_key", _returning(load_der_private_key(private, None)))
    for hash_ in ("SHA256", "sha512"):
        data = (await transit("read", "byok-export/destination/k", hash=hash_)).data
        assert (data["name"], data["type"]) == ("k", type_)
        name = f"copy-{hash_}"
        await transit("update", f"keys/{name}/import", type=type_, ciphertext=data["keys"]["1"],
                      hash_function=hash_, exportable=True)  # fmt: skip
        assert await export(transit, kind, name) == await export(transit, kind)


async def test_a_public_key_has_no_key_to_wrap(transit, destination):
    public = await export(transit, "public-key", "destination")
    await transit("update", "keys/k/import", type="rsa-2048", public_key=public, exportable=True)
    assert (await transit("read", "byok-export/destination/k")).data["keys"] == {}


def _supports_export(type_, kind):
    key_type = KEY_TYPES[type_]
    return {"encryption-key": key_type.encrypts, "signing-key": key_type.signs, "cmac-key": "cmac" in type_}.get(
        kind, True
    )


def _returning(value):
    async def give(_):
        return value

    return give


@pytest.mark.parametrize(
    ("path", "problem"),
    [
        ("destination/fixed", "not exportable"),
        ("destination/none", "no such source key"),
        ("none/k", "no such destination key"),
        ("pair/k", "must be a rsa key"),
        ("k/k", "not supported for key type aes256-gcm96"),
        ("destination/k/2", "does not exist"),
        ("destination/k/x", "invalid key version"),
        ("destination/gone", "soft-deleted"),
        ("gone/k", "soft-deleted"),
    ],
)
async def test_exports_of_unsuitable_keys_are_rejected(transit, destination, path, problem):
    await transit("update", "keys/k", exportable=True)
    await transit("update", "keys/fixed")
    await transit("update", "keys/pair", type="ed25519")
    await transit("update", "keys/gone", exportable=True)
    await transit("delete", "keys/gone/soft-delete")
    with pytest.raises(NotFound if "none" in path else InvalidRequest, match=problem):
        await transit("read", f"byok-export/{path}")
    with pytest.raises(InvalidRequest, match="unknown hash"):
        await transit("read", "byok-export/destination/k", hash="MD5")
