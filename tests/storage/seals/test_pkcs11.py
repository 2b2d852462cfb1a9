"""The PKCS#11 seal, tested against SoftHSM."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pkcs11
import pytest
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.seals import WrongSealKey, pkcs11_gcm, pkcs11_token
from caveau.storage.seals.pkcs11 import Pkcs11Seal
from caveau.tests.support.tools import require

from . import cloudhsm as cloudhsm_module
from .conformance import ROOT_KEY, Conformance, create_seal
from .fake_kms import KmsFixture

MODULE = "/usr/lib/softhsm/libsofthsm2.so"
PIN = "73519"


@pytest.fixture(scope="session")
def kms(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KmsFixture]:
    require("softhsm2-util")
    home: Path = tmp_path_factory.mktemp("softhsm")
    (home / "softhsm2.conf").write_text(f"directories.tokendir = {home}\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SOFTHSM2_CONF", str(home / "softhsm2.conf"))
        command = ["softhsm2-util", "--init-token", "--free", "--label", "caveau", "--pin", PIN, "--so-pin", "1234"]
        subprocess.run(command, check=True, capture_output=True)
        module = pkcs11.lib(MODULE)
        with module.get_token(token_label="caveau").open(True, PIN) as session:
            for label in ("first", "second"):
                session.generate_key(pkcs11.KeyType.AES, 256, label=label, store=True)
            encrypt_only = pkcs11.MechanismFlag.ENCRYPT
            session.generate_key(pkcs11.KeyType.AES, 256, label="encrypts", store=True, capabilities=encrypt_only)
            session.generate_keypair(pkcs11.KeyType.RSA, 2048, label="pair", id=b"\x12\x34", store=True)
        module.finalize()
        (token,) = home.glob("*/token.object")
        content = token.read_bytes()
        yield KmsFixture(
            seal="pkcs11",
            config={"lib": MODULE, "token_label": "caveau", "pin": PIN, "key_label": "first"},
            other_key={"key_label": "second"},
            failures={
                "the token rejected the PIN": {"pin": "00000"},
                "libsofthsm2.so has no such token: pulled out": {"token_label": "pulled out"},
                "none.so: cannot open shared object file": {"lib": "/none.so"},
            },
            repair=lambda: token.write_bytes(content),  # SoftHSM rewrites it at every login, and it may end up empty
            secrets=(PIN, "00000"),
        )


class TestPkcs11(Conformance):
    pass


@pytest.fixture(scope="module")
def cloudhsm(tmp_path_factory):
    return cloudhsm_module.build(tmp_path_factory.mktemp("cloudhsm"))


async def test_a_module_that_chooses_the_nonce_itself(kms, cloudhsm):
    wrapped = await (await create_seal(kms, lib=cloudhsm)).wrap(ROOT_KEY)
    assert await (await create_seal(kms)).unwrap(wrapped) == ROOT_KEY


@pytest.mark.parametrize("how", [
    {"mechanism": "0x1085", "key_label": "made", "hmac_key_label": "made too", "generate_key": "true"},
    {"mechanism": "CKM_RSA_PKCS_OAEP", "key_label": "pair", "rsa_oaep_hash": "sha1"},
    {"key_label": "", "key_id": "0x1234", "rsa_oaep_hash": "sha1"},
], ids=["AES-CBC and HMAC", "RSA-OAEP", "by the key's id"])  # fmt: skip
async def test_other_mechanisms(kms, how):
    wrapped = await (await create_seal(kms, **how)).wrap(ROOT_KEY)
    first = await create_seal(kms)
    assert await first.unwrap(wrapped) == ROOT_KEY  # The stored value names its key.
    assert not await first.is_current(wrapped)
    with pytest.raises(WrongSealKey):
        await first.unwrap(wrapped[:-1] + bytes([wrapped[-1] ^ 1]))


async def test_nothing_is_wrapped_that_the_token_would_not_decrypt(kms):
    """SoftHSM has OAEP with SHA-1 only."""
    with pytest.raises(StoreError, match="failed to decrypt"):
        await (await create_seal(kms, key_label="pair", rsa_oaep_hash="sha256")).wrap(ROOT_KEY)


async def test_a_key_that_may_not_decrypt_is_rejected(kms):
    with pytest.raises(StoreError, match="the key does not allow the operation 'decrypt'"):
        await (await create_seal(kms, key_label="encrypts")).wrap(ROOT_KEY)


async def test_a_wrong_pin_is_tried_only_once(kms):
    """HSM tokens lock after a few wrong PINs."""
    hsm_seal = await create_seal(kms, pin="00000")
    for _ in range(2):
        with pytest.raises(StoreError, match="rejected the PIN; it will not be retried until the server restarts"):
            await hsm_seal.wrap(ROOT_KEY)


async def test_a_missing_key_is_generated_only_on_request(kms):
    settings = {"key_label": "generated", "mechanism": "CKM_AES_GCM"}
    with pytest.raises(StoreError, match="generated"):
        await (await create_seal(kms, **settings)).wrap(ROOT_KEY)
    wrapped = await (await create_seal(kms, **settings, generate_key="true")).wrap(ROOT_KEY)
    assert await (await create_seal(kms, **settings)).unwrap(wrapped) == ROOT_KEY


@pytest.mark.parametrize(("key", "problem"), [
    ("label=deleted&id=&mechanism=AES_GCM", "deleted"),
    ("label=first&padding=new", "wrapped by a newer Caveau"),
])  # fmt: skip
def test_a_value_that_names_an_unusable_key_is_rejected(kms, key, problem):
    with pytest.raises(WrongSealKey, match=problem):
        Pkcs11Seal.from_config(kms.config).decrypt(key, bytes(60))


async def test_the_token_must_be_in_the_configured_slot(kms):
    with pytest.raises(StoreError, match="has no such token"):
        await (await create_seal(kms, slot="0x100000000")).wrap(ROOT_KEY)


async def test_a_token_that_opens_no_session_is_reported(kms, monkeypatch):
    def fail(*_):
        raise pkcs11.FunctionFailed

    monkeypatch.setattr(pkcs11_token.Pkcs11Token, "_find_token", lambda *_: SimpleNamespace(open=fail))
    with pytest.raises(StoreError, match="FunctionFailed"):
        await (await create_seal(kms, force_rw_session="true")).wrap(ROOT_KEY)


def test_a_request_does_not_wait_forever_for_one_that_hangs(kms, monkeypatch):
    monkeypatch.setattr(pkcs11_token, "REQUEST_SECONDS", 0)
    seal = Pkcs11Seal.from_config(kms.config)
    with seal._token.session(), pytest.raises(StoreError, match="still processing an earlier request"):
        seal.encrypt(ROOT_KEY)


def test_a_module_that_leaves_the_nonce_at_zero_is_rejected():
    """Every value would be encrypted with the same nonce."""
    results = [pkcs11.MechanismParamInvalid(), bytes(len(ROOT_KEY) + 16)]
    with pytest.raises(StoreError, match="did not return a nonce"):
        pkcs11_gcm.encrypt(SimpleNamespace(encrypt=Mock(side_effect=results)), ROOT_KEY)


@pytest.mark.parametrize(("changed", "problem"), [
    ({"token_label": ""}, "needs slot or token_label"),
    ({"key_label": ""}, "needs key_label or key_id"),
    ({"slot": "first"}, "invalid literal"),
    ({"mechanism": "CKM_RSA_PKCS"}, "mechanism must be one of AES_GCM, AES_CBC_PAD, RSA_PKCS_OAEP, not CKM_RSA_PKCS"),
    ({"rsa_oaep_hash": "md5"}, "rsa_oaep_hash must be one of sha1"),
    ({"key_id": "key 1"}, "non-hexadecimal"),
])  # fmt: skip
def test_invalid_settings_are_reported(changed, problem):
    valid = {"lib": MODULE, "token_label": "caveau", "pin": PIN, "key_label": "first"}
    with pytest.raises(InvalidRequest, match=problem):
        Pkcs11Seal.from_config(valid | changed)
