"""Tests for creating keys implicitly on first encryption (upsert)."""

import pytest
from caveau.common.errors import InvalidRequest

_A = "YQ=="


@pytest.mark.parametrize(
    ("body", "made"),
    [
        ({}, {"type": "aes256-gcm96", "derived": False}),
        ({"type": "chacha20-poly1305"}, {"type": "chacha20-poly1305", "derived": False}),
        ({"type": "rsa-2048"}, {"type": "rsa-2048", "derived": False}),
        ({"context": _A}, {"derived": True, "convergent_encryption": False}),
        ({"context": _A, "convergent_encryption": True}, {"derived": True, "convergent_encryption": True}),
    ],
)
async def test_a_key_is_made_for_the_first_ciphertext(transit, body, made):
    assert not await transit.exists("encrypt/k")
    sealed = await transit.encrypt(b"secret", **body)
    key_data = (await transit("read", "keys/k")).data
    assert {name: key_data[name] for name in made} == made
    assert await transit.exists("encrypt/k")
    context = {"context": body["context"]} if "context" in body else {}
    assert await transit.decrypt(sealed, **context) == b"secret"


async def test_a_key_is_made_for_a_batch(transit):
    body = {"batch_input": [{"plaintext": _A, "context": _A}, {"plaintext": "", "context": _A}]}
    assert len((await transit("update", "encrypt/k", body)).data["batch_results"]) == 2
    assert (await transit("read", "keys/k")).data["derived"] is True


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ({}, "missing plaintext to encrypt"),
        ({"plaintext": _A, "type": "hmac"}, "key type hmac not supported for this operation"),
        ({"plaintext": _A, "type": "bogus"}, "unknown key type bogus"),
        ({"plaintext": _A, "convergent_encryption": True}, "so context is required"),
        ({"batch_input": []}, "missing batch input to process"),
        ({"batch_input": [{"plaintext": _A}, {"plaintext": _A, "context": _A}]}, "either in all the request blocks"),
    ],
)
async def test_no_key_is_made(transit, body, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", "encrypt/k", body)
    assert await transit.keys() == []


async def test_disable_upsert(transit):
    assert (await transit("read", "config/keys")).data == {"disable_upsert": False}
    assert (await transit("update", "config/keys", disable_upsert=True)).data == {"disable_upsert": True}
    assert (await transit("read", "config/keys")).data == {"disable_upsert": True}
    with pytest.raises(InvalidRequest, match="encryption key not found"):
        await transit.encrypt()
    await transit("update", "config/keys", disable_upsert=False)
    await transit.encrypt()
