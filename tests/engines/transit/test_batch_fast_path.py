"""Tests that the fast path for simple batches gives the same results as the regular path."""

import base64
from dataclasses import replace

import orjson
import pytest
from caveau.engines.transit import batch_fast_path
from caveau.engines.transit.keytypes import KEY_TYPES, pkcs8
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from .published_vectors import read_lines

_AEADS = sorted(name for name, kind in KEY_TYPES.items() if kind.supports_convergent)


@pytest.mark.parametrize("kind", _AEADS)
@pytest.mark.parametrize("count", [1, 3, 1001])
async def test_every_plaintext_is_encrypted_in_its_place(transit, kind, count):
    await transit("update", "keys/k", type=kind)
    await transit("update", "keys/k/rotate")
    texts = [base64.b64encode(b"%d" % n).decode() for n in range(count)]
    assert await batch_fast_path.encrypt(await transit.key(), [{"plaintext": text} for text in texts])
    response = await transit("update", "encrypt/k", batch_input=[{"plaintext": text} for text in texts])
    results = response.data["batch_results"]
    assert all(result.keys() == {"ciphertext", "key_version", "reference"} for result in results)
    assert {(result["key_version"], result["reference"], result["ciphertext"][:9]) for result in results} == {
        (2, "", "vault:v2:")
    }
    assert len({result["ciphertext"][9:25] for result in results}) == count  # nonces
    decrypted = await transit("update", "decrypt/k", batch_input=results)
    assert [result["plaintext"] for result in decrypted.data["batch_results"]] == texts


@pytest.mark.parametrize(
    "items",
    [[], ["plaintext"], [["plaintext"]], [5], [None], [{}], [{"plaintext": "YQ=="}, {}], [{"plaintext": "!"}],
     [{"plaintext": 5}], [{"plaintext": None}], [{"plaintext": "YQ==", "reference": "r"}],
     [{"plaintext": "YQ==", "key_version": 1}], [{"plaintext": "ü"}]],
)  # fmt: skip
async def test_unusual_batches_are_encrypted_one_by_one(transit, items):
    await transit("update", "keys/k")
    assert await batch_fast_path.encrypt(await transit.key(), items) is None


@pytest.mark.parametrize("body", [{"derived": True}, {"type": "rsa-2048"}, {"type": "ed25519"}])
async def test_batches_for_other_keys_are_encrypted_one_by_one(transit, body):
    await transit("update", "keys/k", body)
    assert await batch_fast_path.encrypt(await transit.key(), [{"plaintext": "YQ=="}]) is None


@pytest.mark.parametrize("kind", _AEADS)
async def test_ciphertexts_are_decrypted_as_one_by_one(transit, kind):
    await transit("update", "keys/k", type=kind)
    items = [{"ciphertext": await transit.encrypt(b"%d" % n)} for n in range(401)]
    await transit("update", "keys/k/rotate")
    response = await batch_fast_path.decrypt(await transit.key(), items)
    one_by_one = [{**item, "reference": ""} for item in items]  # a reference disables the fast path
    expected = (await transit("update", "decrypt/k", batch_input=one_by_one)).data["batch_results"]
    assert orjson.loads(orjson.dumps(response["batch_results"])) == expected


async def test_unusual_ciphertexts_take_the_regular_path(transit):
    await transit("update", "keys/k")
    first = await transit.encrypt()
    await transit("update", "keys/k/rotate")
    second, key = await transit.encrypt(), await transit.key()
    assert await batch_fast_path.decrypt(key, [{"ciphertext": first}] * 2)
    for texts in (
        [], [""], [5], ["vault:v1"], ["vault:v9:YQ=="], ["vault:v1:"], ["vault:v1:YQ=="], [first, second], [first, ""],
        [f"{first}\n{first}"], [first, f"{first}\n"], [first[:-4]], [first + "===="],
    ):  # fmt: skip
        assert await batch_fast_path.decrypt(key, [{"ciphertext": text} for text in texts]) is None, texts
    assert await batch_fast_path.decrypt(key, [{"ciphertext": first, "context": ""}]) is None
    await transit("update", "keys/k/config", min_decryption_version=2)
    assert await batch_fast_path.decrypt(await transit.key(), [{"ciphertext": first}]) is None


@pytest.mark.parametrize("more", [{}, {"key_version": 1}, {"marshaling_algorithm": "jws"}])
async def test_batches_are_signed_as_one_by_one(transit, more):
    await transit("update", "keys/k", type="ed25519")
    await transit("update", "keys/k/rotate")
    items = [{"input": base64.b64encode(b"%d" % n).decode()} for n in range(21)]
    alone = [{**(await transit("update", "sign/k", **item, **more)).data, "reference": ""} for item in items]
    response = await transit("update", "sign/k", batch_input=items, **more)
    assert orjson.loads(orjson.dumps(response.data["batch_results"])) == alone


async def test_signatures_match_published_vectors(transit):
    await transit("update", "keys/k", type="ed25519")
    key = await transit.key()
    for line in read_lines("asymmetric/Ed25519/sign.input")[::64]:  # the first is of RFC 8032
        secret, _, message, signed, _ = line.split(":")
        material = pkcs8(Ed25519PrivateKey.from_private_bytes(bytes.fromhex(secret)[:32]))
        key = key.changed(versions={1: replace(key.latest, material=material)})
        data = await batch_fast_path.sign(key, 0, [{"input": base64.b64encode(bytes.fromhex(message)).decode()}])
        (result,) = orjson.loads(orjson.dumps(data["batch_results"]))
        assert base64.b64decode(result["signature"].removeprefix("vault:v1:")).hex() + message == signed


async def test_aes_gcm_ciphertexts_of_different_lengths(transit):
    await transit("update", "keys/k")
    plaintexts = [b"x" * size for size in (*range(40), 100_000)]
    items = [{"plaintext": base64.b64encode(plaintext).decode()} for plaintext in plaintexts]
    results = (await transit("update", "encrypt/k", batch_input=items)).data["batch_results"]
    ciphertexts = [base64.b64decode(result["ciphertext"][9:], validate=True) for result in results]
    aead = AESGCM((await transit.key()).latest.material)
    assert [aead.decrypt(raw[:12], raw[12:], None) for raw in ciphertexts] == plaintexts
