import base64

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.engines.transit.keytypes import KEY_TYPES

_AEADS = sorted(name for name, kind in KEY_TYPES.items() if kind.supports_convergent)
_CIPHERS = [*_AEADS, "rsa-2048"]
_NO_CIPHERS = ["ed25519", "ecdsa-p256", "aes128-cmac"]
_A, _B = "YQ==", "Yg=="


def _body(ciphertext: str) -> bytes:
    return base64.b64decode(ciphertext.split(":")[2])


@pytest.mark.parametrize("kind", _CIPHERS)
async def test_encrypted_text_can_be_decrypted(transit, kind):
    await transit("update", "keys/k", type=kind)
    for plaintext in (b"", b"x", bytes(range(150))):
        first, second = await transit.encrypt(plaintext), await transit.encrypt(plaintext)
        assert first.startswith("vault:v1:")
        assert first != second
        assert await transit.decrypt(first) == await transit.decrypt(second) == plaintext


@pytest.mark.parametrize("kind", _CIPHERS)
async def test_tampered_ciphertext_is_rejected(transit, kind):
    await transit("update", "keys/k", type=kind)
    sealed = bytearray(_body(await transit.encrypt(b"secret")))
    for index in range(0, len(sealed), 16 if kind == "rsa-2048" else 1):
        sealed[index] ^= 1
        with pytest.raises(InvalidRequest):
            await transit.decrypt("vault:v1:" + base64.b64encode(sealed).decode())
        sealed[index] ^= 1
    assert await transit.decrypt("vault:v1:" + base64.b64encode(sealed).decode()) == b"secret"
    for length in range(0, len(sealed), 7):
        with pytest.raises(InvalidRequest):
            await transit.decrypt("vault:v1:" + base64.b64encode(sealed[:length]).decode())


@pytest.mark.parametrize("kind", _AEADS)
async def test_associated_data_is_authenticated(transit, kind):
    await transit("update", "keys/k", type=kind)
    sealed = await transit.encrypt(associated_data=_A)
    assert await transit.decrypt(sealed, associated_data=_A) == b"secret"
    for other in ({}, {"associated_data": _B}):
        with pytest.raises(InvalidRequest, match="message authentication failed"):
            await transit.decrypt(sealed, **other)


async def test_associated_data_is_not_for_rsa(transit):
    await transit("update", "keys/k", type="rsa-2048")
    sealed = await transit.encrypt()
    for problem in (transit.encrypt(associated_data=_A), transit.decrypt(sealed, associated_data=_A)):
        with pytest.raises(InvalidRequest, match="provided for non-AEAD cipher suite rsa-2048"):
            await problem


async def test_rsa_plaintext_size_limit(transit):
    await transit("update", "keys/k", type="rsa-2048")
    assert await transit.decrypt(await transit.encrypt(bytes(190))) == bytes(190)
    with pytest.raises(InvalidRequest, match="message too long for RSA key size"):
        await transit.encrypt(bytes(191))


@pytest.mark.parametrize("kind", _AEADS)
async def test_derived_keys_encrypt_each_context_with_its_own(transit, kind):
    await transit("update", "keys/k", type=kind, derived=True)
    sealed = await transit.encrypt(context=_A)
    assert sealed != await transit.encrypt(context=_A)
    assert await transit.decrypt(sealed, context=_A) == b"secret"
    with pytest.raises(InvalidRequest, match="message authentication failed"):
        await transit.decrypt(sealed, context=_B)
    for problem in (transit.decrypt(sealed), transit.encrypt()):
        with pytest.raises(InvalidRequest, match="missing 'context' for key derivation"):
            await problem


@pytest.mark.parametrize("kind", _AEADS)
async def test_convergent_encryption_is_deterministic(transit, kind):
    await transit("update", "keys/k", type=kind, derived=True, convergent_encryption=True)
    sealed = await transit.encrypt(context=_A)
    assert sealed == await transit.encrypt(context=_A)
    others = {await transit.encrypt(context=_B), await transit.encrypt(b"other", context=_A)}
    await transit("update", "keys/k/rotate")
    others.add(await transit.encrypt(context=_A))
    assert len({_body(ciphertext)[:12] for ciphertext in others} | {_body(sealed)[:12]}) == 4
    assert await transit.decrypt(sealed, context=_A) == b"secret"


async def test_many_contexts_do_not_stay_in_memory(transit):
    await transit("update", "keys/k", derived=True)
    sealed = [await transit.encrypt(context=base64.b64encode(b"%d" % n).decode()) for n in range(200)]
    assert len((await transit.key()).latest.cache) < 100
    assert await transit.decrypt(sealed[0], context=base64.b64encode(b"0").decode()) == b"secret"


async def test_latest_version_encrypts_by_default(transit):
    await transit("update", "keys/k")
    old = await transit.encrypt()
    await transit("update", "keys/k/rotate")
    data = (await transit("update", "encrypt/k", plaintext=_A)).data
    assert data["key_version"] == 2
    assert data["ciphertext"].startswith("vault:v2:")
    data = (await transit("update", "encrypt/k", plaintext=_A, key_version=1)).data
    assert data["key_version"] == 1
    assert await transit.decrypt(data["ciphertext"]) == b"a"
    for version, problem in ((3, "higher than the latest"), (-1, "is negative")):
        with pytest.raises(InvalidRequest, match=problem):
            await transit.encrypt(key_version=version)
    assert await transit.decrypt(old) == b"secret"
    assert await transit.decrypt(old.replace("vault:v1", "vault:v0")) == b"secret"
    with pytest.raises(InvalidRequest, match="message authentication failed"):
        await transit.decrypt(old.replace("vault:v1", "vault:v2"))


async def test_minimum_versions_are_enforced(transit):
    await transit("update", "keys/k")
    old = await transit.encrypt()
    await transit("update", "keys/k/rotate")
    await transit("update", "keys/k/config", min_encryption_version=2)
    with pytest.raises(InvalidRequest, match="less than the minimum encryption key version"):
        await transit.encrypt(key_version=1)
    assert await transit.decrypt(old) == b"secret"
    await transit("update", "keys/k/config", min_decryption_version=2)
    with pytest.raises(InvalidRequest, match="disallowed by policy"):
        await transit.decrypt(old)
    await transit("update", "keys/k/config", min_decryption_version=1)
    assert await transit.decrypt(old) == b"secret"


@pytest.mark.parametrize(
    ("ciphertext", "problem"),
    [
        ("", "missing ciphertext"), ("x", "no prefix"), ("Vault:v1:YQ==", "no prefix"), ("vault:1:YQ==", "no prefix"),
        ("vault:v1", "wrong number of fields"), ("vault:v1:", "length"), ("vault:v1:YQ==", "length"),
        ("vault:v1:!!", "could not decode base64"), ("vault:v9:YQ==", "version is too new"),
        ("vault:v-1:YQ==", "too old"), ("vault:vx:YQ==", "could not be decoded"), ("vault:v²:YQ==", "be decoded"),
        ("vault:v1_1:YQ==", "could not be decoded"), (f"vault:v{'9' * 5000}:YQ==", "could not be decoded"),
        ("vault:v1:YWJjZGVmZ2hpamts", "authentication failed"), (5, "no prefix"),
    ],
)  # fmt: skip
@pytest.mark.parametrize("kind", _AEADS)
async def test_invalid_ciphertexts_are_rejected(transit, kind, ciphertext, problem):
    await transit("update", "keys/k", type=kind)
    for path in ("decrypt/k", "rewrap/k"):
        with pytest.raises(
            InvalidRequest, match="authentication failed|length" if "YWJj" in str(ciphertext) else problem
        ):
            await transit("update", path, ciphertext=ciphertext)


@pytest.mark.parametrize(
    ("text", "plaintext"),
    [("", b""), ("YQ==", b"a"), ("YQ==\r\n", b"a"), ("Y\nQ==", b"a"), ("YR==", b"a")],
)
async def test_base64_may_be_in_lines(transit, text, plaintext):
    await transit("update", "keys/k")
    sealed = (await transit("update", "encrypt/k", plaintext=text)).data["ciphertext"]
    assert await transit.decrypt(sealed + "\n") == plaintext


@pytest.mark.parametrize(
    ("text", "place"), [("YQ", 0), ("!!", 0), ("YQ--", 2), ("YWJjYQ", 4), ("YQ==YQ==", 4), ("YQ==x", 4), ("ü", 0)]
)
async def test_invalid_base64_is_rejected(transit, text, place):
    await transit("update", "keys/k", derived=True)
    for field in ("plaintext", "context", "associated_data"):
        with pytest.raises(InvalidRequest, match=f"illegal base64 data at input byte {place}$"):
            await transit("update", "encrypt/k", {"plaintext": _A, "context": _A, field: text})


@pytest.mark.parametrize("kind", [*_NO_CIPHERS, "hmac"])
async def test_keys_that_do_not_encrypt(transit, kind):
    await transit("update", "keys/k", type=kind, key_size=32 if kind == "hmac" else 0)
    for path, problem in (("encrypt", "encryption"), ("decrypt", "decryption"), ("rewrap", "decryption"),
                          ("datakey/wrapped", "encryption")):  # fmt: skip
        with pytest.raises(InvalidRequest, match=f"message {problem} not supported for key type {kind}"):
            await transit("update", f"{path}/k", plaintext=_A, ciphertext="vault:v1:YQ==")


async def test_rewrap_encrypts_with_another_version(transit):
    await transit("update", "keys/k", derived=True)
    sealed = await transit.encrypt(context=_A)
    await transit("update", "keys/k/rotate")
    data = (await transit("update", "rewrap/k", ciphertext=sealed, context=_A)).data
    assert data["key_version"] == 2
    assert await transit.decrypt(data["ciphertext"], context=_A) == b"secret"
    back = (await transit("update", "rewrap/k", ciphertext=data["ciphertext"], context=_A, key_version=1)).data
    assert back["key_version"] == 1
    assert await transit.decrypt(back["ciphertext"], context=_A) == b"secret"


async def test_ciphertexts_of_rsa_are_rewrapped(transit):
    await transit("update", "keys/k", type="rsa-2048")
    sealed = await transit.encrypt()
    again = (await transit("update", "rewrap/k", ciphertext=sealed)).data["ciphertext"]
    assert again != sealed
    assert await transit.decrypt(again) == b"secret"


@pytest.mark.parametrize("bits", [128, 256, 512])
async def test_data_keys(transit, bits):
    await transit("update", "keys/k")
    data_key = (await transit("update", "datakey/plaintext/k", bits=bits, associated_data=_A)).data
    assert len(base64.b64decode(data_key["plaintext"])) == bits // 8
    assert await transit.decrypt(data_key["ciphertext"], associated_data=_A) == base64.b64decode(data_key["plaintext"])
    wrapped = (await transit("update", "datakey/wrapped/k", bits=bits)).data
    assert wrapped.keys() == {"ciphertext", "key_version"}
    assert len(await transit.decrypt(wrapped["ciphertext"])) == bits // 8


async def test_impossible_data_keys(transit):
    await transit("update", "keys/k")
    for path, body, problem in (
        ("datakey/both/k", {}, "must be 'plaintext' or 'wrapped'"),
        ("datakey/plaintext/k", {"bits": 1024}, "invalid bit length"),
        ("datakey/plaintext/none", {}, "encryption key not found"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await transit("update", path, body)


async def test_soft_deleted_keys_cannot_be_used(transit):
    await transit("update", "keys/k")
    sealed = await transit.encrypt()
    await transit("delete", "keys/k/soft-delete")
    for path in ("encrypt/k", "decrypt/k", "rewrap/k", "datakey/wrapped/k"):
        with pytest.raises(InvalidRequest, match="refusing to use soft-deleted key"):
            await transit("update", path, plaintext=_A, ciphertext=sealed)
    await transit("update", "keys/k/soft-delete-restore")
    assert await transit.decrypt(sealed) == b"secret"


async def test_pkcs1v15_rewrap_requires_decrypt_permission(server):
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    await server.call("update", "transit/keys/k", {"type": "rsa-2048"})
    body = {"plaintext": _A, "padding_scheme": "pkcs1v15"}
    old = (await server.call("update", "transit/encrypt/k", body)).data["ciphertext"]
    sealed = (await server.call("update", "transit/encrypt/k", {"plaintext": _A})).data["ciphertext"]
    await server.policy("rewrap", 'path "transit/rewrap/k" { capabilities = ["update"] }')
    await server.policy("decrypt", 'path "transit/decrypt/k" { capabilities = ["update"] }')
    item = {"ciphertext": old, "decrypt_padding_scheme": "pkcs1v15"}
    token = await server.token(["rewrap"])
    assert (await server.call("update", "transit/rewrap/k", {"ciphertext": sealed}, token)).data["ciphertext"]
    for body in (item, {"batch_input": [{"ciphertext": sealed}, item]}):
        with pytest.raises(PermissionDenied, match="needs permission to decrypt"):
            await server.call("update", "transit/rewrap/k", body, token)
    assert (await server.call("update", "transit/rewrap/k", item, await server.token(["rewrap", "decrypt"]))).data


async def test_a_symmetric_key_rejects_a_padding_scheme(transit):
    ciphertext = (await transit("update", "encrypt/aes", plaintext=_A)).data["ciphertext"]
    for path, body in {
        "encrypt": {"plaintext": _A, "padding_scheme": "oaep"},
        "decrypt": {"ciphertext": ciphertext, "padding_scheme": "oaep"},
        "rewrap": {"ciphertext": ciphertext, "encrypt_padding_scheme": "oaep"},
        "datakey/wrapped": {"padding_scheme": "oaep"},
    }.items():
        with pytest.raises(InvalidRequest, match="unsupported key type aes256-gcm96 for padding scheme"):
            await transit("update", f"{path}/aes", **body)
