"""The static seal: key sources, key encodings and key rotation."""

import asyncio
import base64

import pytest
from caveau.common.errors import InvalidRequest
from caveau.storage.seals import WrongSealKey
from caveau.storage.seals.static import StaticSeal
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

KEY, OTHER = bytes(range(32)), bytes(range(1, 33))
ROOT = b"r" * 32


def seal(key: bytes = KEY, name: str = "2026", **overrides: str) -> StaticSeal:
    return StaticSeal.from_config({"current_key_id": name, "current_key": key.hex()} | overrides)


async def test_only_the_same_key_unwraps():
    wrapped = await seal().wrap(ROOT)
    assert ROOT not in wrapped
    assert await seal().unwrap(wrapped) == ROOT
    with pytest.raises(WrongSealKey, match=r"configured key '.*' is not the key that sealed the store"):
        await seal(OTHER).unwrap(wrapped)
    with pytest.raises(WrongSealKey, match="seal key '2026', but the seal is configured with '2027'"):
        await seal(OTHER, "2027").unwrap(wrapped)


@pytest.mark.parametrize("at", [0, 1, 2, 10, -1])
async def test_modified_or_truncated_values_are_rejected(at):
    wrapped = bytearray(await seal().wrap(ROOT))
    wrapped[at] ^= 1
    for text in (bytes(wrapped), bytes(wrapped[:at]), b""):
        with pytest.raises(WrongSealKey):
            await seal().unwrap(text)


async def test_a_new_key_reads_what_the_previous_one_wrapped():
    wrapped = await seal().wrap(ROOT)
    after = seal(OTHER, "2027", previous_key_id="2026", previous_key=KEY.hex())
    assert await after.unwrap(wrapped) == ROOT
    assert not await after.is_current(wrapped)
    assert await after.is_current(await after.wrap(ROOT))


@pytest.mark.parametrize("content", [
    KEY, KEY.hex().encode(), KEY.hex().upper().encode() + b"\r\n", base64.b64encode(KEY) + b"\n",
], ids=["bytes", "hex", "hex as Windows saves it", "base64"])  # fmt: skip
def test_all_common_key_encodings_are_accepted(content, tmp_path, monkeypatch):
    (tmp_path / "unseal.key").write_bytes(content)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    sources = [f"file://{tmp_path}/unseal.key", "credential://unseal.key"]
    if content != KEY:
        monkeypatch.setenv("UNSEAL_KEY", content.decode())
        sources += ["env://UNSEAL_KEY", content.decode()]
    wrapped = asyncio.run(seal().wrap(ROOT))
    for source in sources:
        configured = StaticSeal.from_config({"current_key_id": "2026", "current_key": source})
        assert asyncio.run(configured.unwrap(wrapped)) == ROOT


def test_a_credential_outside_the_service_is_explained(monkeypatch):
    monkeypatch.delenv("CREDENTIALS_DIRECTORY", raising=False)
    with pytest.raises(InvalidRequest, match=r"CREDENTIALS_DIRECTORY is not in the environment.*as root"):
        StaticSeal.from_config({"current_key_id": "2026", "current_key": "credential://unseal.key"})


async def test_the_environment_overrides_the_configuration(monkeypatch):
    monkeypatch.setenv("BAO_STATIC_SEAL_CURRENT_KEY", KEY.hex())
    monkeypatch.setenv("VAULT_STATIC_SEAL_CURRENT_KEY_ID", "2026")
    assert await seal(OTHER, "other").unwrap(await seal().wrap(ROOT)) == ROOT


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_key_file_made_in_powershell(encoding, tmp_path):
    (tmp_path / "unseal.key").write_bytes(f"{KEY.hex()}\r\n".encode(encoding))
    configured = StaticSeal.from_config({"current_key_id": "2026", "current_key": f"file://{tmp_path}/unseal.key"})
    assert asyncio.run(configured.unwrap(asyncio.run(seal().wrap(ROOT)))) == ROOT


@pytest.mark.parametrize(("config", "problem"), [
    ({}, "needs current_key_id"),
    ({"current_key_id": "a"}, "needs current_key "),
    ({"current_key_id": "a", "current_key": "c2hvcnQ="}, "current_key: the key must be 32 bytes"),
    ({"current_key_id": "a", "current_key": "/etc/unseal.key"}, "use file:///PATH"),
    ({"current_key_id": "a", "current_key": "file:///none/key"}, "/none/key: No such file"),
    ({"current_key_id": "a", "current_key": "env://NOT_THERE"}, "NOT_THERE is not in the environment"),
    ({"current_key_id": "a", "current_key": KEY.hex(), "previous_key_id": "b"}, "must be set together"),
    ({"current_key_id": "a", "current_key": KEY.hex(), "previous_key_id": "a", "previous_key": KEY.hex()}, "different"),
])  # fmt: skip
def test_invalid_settings_are_reported_without_the_key(config, problem):
    with pytest.raises(InvalidRequest, match=problem) as caught:
        StaticSeal.from_config(config)
    assert KEY.hex() not in str(caught.value)
    assert "c2hvcnQ" not in str(caught.value)


async def test_the_environment_also_overrides_the_previous_key(monkeypatch):
    wrapped = await seal().wrap(ROOT)
    monkeypatch.setenv("VAULT_STATIC_SEAL_PREVIOUS_KEY", KEY.hex())
    monkeypatch.setenv("VAULT_STATIC_SEAL_PREVIOUS_KEY_ID", "2026")
    after = seal(OTHER, "2027", previous_key_id="wrong", previous_key=OTHER.hex())
    assert await after.unwrap(wrapped) == ROOT
    with pytest.raises(WrongSealKey, match=r"the seal is configured with '2027' and '2026'$"):
        await after.unwrap(await seal(bytes(32), "2025").wrap(ROOT))


def test_an_unknown_setting_is_reported(caplog):
    seal(curent_key="x")
    assert caplog.messages == ['seal "static": ignoring unknown setting curent_key']


@pytest.mark.parametrize(
    ("place", "hint"), [("short", "; to read the key from a file, use file:///PATH"), ("env://K", "")]
)
def test_only_a_key_without_a_scheme_gets_a_hint_about_files(monkeypatch, place, hint):
    monkeypatch.setenv("K", "short")
    with pytest.raises(InvalidRequest, match=f"^previous_key: the key must be 32 bytes, .* in base64{hint}$"):
        seal(previous_key_id="2025", previous_key=place)


async def test_the_id_of_a_key_has_at_most_255_bytes():
    longest = seal(name="k" * 255)
    assert await longest.unwrap(await longest.wrap(ROOT)) == ROOT
    with pytest.raises(InvalidRequest, match="at most 255 bytes"):
        seal(name="é" * 128)


@pytest.mark.parametrize("wrapped", [b"\x01\x01\xff" + bytes(40), b"\x01\x04"], ids=["not UTF-8", "truncated"])
async def test_a_damaged_key_id_is_an_unknown_key(wrapped):
    with pytest.raises(WrongSealKey, match="the storage is encrypted with the seal key"):
        await seal().unwrap(wrapped)


async def test_it_unwraps_what_the_static_seal_of_openbao_stored():
    ciphertext = b"n" * 12 + AESGCM(KEY).encrypt(b"n" * 12, ROOT, None)
    assert await seal().unwrap_old("2026", ciphertext) == ROOT
    with pytest.raises(WrongSealKey, match="key '2026' cannot decrypt the old server's data"):
        await seal(OTHER).unwrap_old("2026", ciphertext)


async def test_a_closed_seal_has_no_keys():
    closed = seal()
    wrapped = await closed.wrap(ROOT)
    await closed.close()
    with pytest.raises(WrongSealKey):
        await closed.unwrap(wrapped)


async def test_the_right_key_unwraps_under_another_id_and_is_then_rewrapped():
    wrapped = await seal().wrap(ROOT)
    for renamed in (seal(name="1"), seal(OTHER, previous_key_id="1", previous_key=KEY.hex())):
        assert (await renamed.unwrap(wrapped), await renamed.is_current(wrapped)) == (ROOT, False)
