"""Tests for the ciphers, with published vectors and property-based inputs."""

import base64
import re
import secrets

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.transit.encryption import SymmetricCipher
from caveau.engines.transit.encryption_routes import decrypt, encrypt, rewrap
from caveau.engines.transit.keytypes import KEY_TYPES
from caveau.engines.transit.named_key import Key, Version
from caveau.framework.formats.base64text import decode
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from hypothesis import given, settings
from hypothesis import strategies as st

from .published_vectors import read_records

_AEADS = sorted(name for name, kind in KEY_TYPES.items() if kind.supports_convergent)
_CREATED = "2025-06-15T15:06:40Z"
_bytes = bytes.fromhex


@pytest.mark.parametrize("bits", [128, 256])
def test_aes_gcm_matches_nist_vectors(bits):
    good = bad = 0
    for _, case in read_records(f"ciphers/AES/GCM/gcmDecrypt{bits}.rsp"):
        if len(case.get("IV", "")) != 24 or len(case["Tag"]) != 32:
            continue
        cipher = SymmetricCipher(f"aes{bits}-gcm96", _bytes(case["Key"]), b"")
        sealed = _bytes(case["IV"] + case["CT"] + case["Tag"])
        if "PT" in case:
            assert cipher.open(sealed, _bytes(case["AAD"])) == _bytes(case["PT"])
            good += 1
        else:
            with pytest.raises(InvalidRequest):
                cipher.open(sealed, _bytes(case["AAD"]))
            bad += 1
    assert min(good, bad) > 100


def test_chacha20_poly1305_matches_openssl_vectors():
    count = 0
    for _, case in read_records("ciphers/ChaCha20Poly1305/openssl.txt"):
        if len(case.get("IV", "")) != 24 or len(case["Tag"]) != 32:
            continue
        cipher = SymmetricCipher("chacha20-poly1305", _bytes(case["Key"]), b"")
        sealed = _bytes(case["IV"] + case["Ciphertext"] + case["Tag"])
        if "Result" in case:
            with pytest.raises(InvalidRequest):
                cipher.open(sealed, _bytes(case["AAD"]))
        else:
            assert cipher.open(sealed, _bytes(case["AAD"])) == _bytes(case["Plaintext"])
        count += 1
    assert count > 3


def test_xchacha20_poly1305_matches_its_draft():
    """draft-irtf-cfrg-xchacha-03, appendix A.3.1."""
    cipher = SymmetricCipher("xchacha20-poly1305", bytes(range(0x80, 0xA0)), b"")
    sealed = _bytes(
        "404142434445464748494a4b4c4d4e4f5051525354555657"
        "bd6d179d3e83d43b9576579493c0e939572a1700252bfaccbed2902c21396cbb731c7f1b0b4aa6440bf3a82f4eda7e39ae64c6708c54c216"
        "cb96b72e1213b4522f8c9ba40db5d945b11b69b982c1bb9e3f3fac2bc369488f76b2383565d3fff921f9664c97637da9768812f615c68b13"
        "b52ec0875924c1c7987947deafd8780acf49"
    )
    assert cipher.open(sealed, _bytes("50515253c0c1c2c3c4c5c6c7")) == (
        b"Ladies and Gentlemen of the class of '99: If I could offer you only one tip for the future, sunscreen would "
        b"be it."
    )


def test_key_derivation_matches_rfc_5869():
    blocks = [block for _, block in read_records("KDF/rfc-5869-HKDF-SHA256.txt")]
    third = blocks.index({"COUNT": "3"})
    case = blocks[third + 1] | blocks[third + 2]
    assert not case["salt"]
    version = Version(KEY_TYPES["aes256-gcm96"], _bytes(case["IKM"]), b"", _CREATED)
    assert version.derive(b"", int(case["L"])) == _bytes(case["OKM"])


def _key(kind: str, **settings: bool) -> Key:
    type_ = KEY_TYPES[kind]
    versions = {n: Version(type_, secrets.token_bytes(type_.size), bytes(32), _CREATED, convergent=3) for n in (1, 2)}
    return Key("k", type_, versions, latest_version=2, **settings)


_KEYS = [_key(kind) for kind in _AEADS]
_KEYS += [_key(kind, derived=True, convergent_encryption=convergent) for kind in _AEADS for convergent in (False, True)]
_base64 = st.binary(max_size=100).map(lambda raw: base64.b64encode(raw).decode())


@given(key=st.sampled_from(_KEYS), plaintext=st.binary(max_size=300), context=_base64.filter(bool), data=_base64,
       number=st.integers(0, 2))  # fmt: skip
@settings(deadline=None, max_examples=40)
def test_encryption_round_trips_and_authenticates(key, plaintext, context, data, number):
    sealed = encrypt(key, plaintext, context, data, number)
    assert sealed["key_version"] == (number or 2)
    assert decrypt(key, sealed["ciphertext"], context, data) == plaintext
    assert (encrypt(key, plaintext, context, data, number) == sealed) is key.convergent_encryption
    others = [(context, "AAAA" + data)] + ([("AAAA" + context, data)] if key.derived else [])
    for other in others:
        with pytest.raises(InvalidRequest):
            decrypt(key, sealed["ciphertext"], *other)
    if not data:
        again = rewrap(key, sealed["ciphertext"], context, 1)
        assert decrypt(key, again["ciphertext"], context, "") == plaintext
    stored = Key.decode(key.encode())
    assert stored == key
    assert decrypt(stored, sealed["ciphertext"], context, data) == plaintext


@given(key=st.sampled_from(_KEYS), text=st.text(), context=st.text(max_size=8),
       head=st.sampled_from(["", "vault:", "vault:v", "vault:v1:", "vault:v2:AAAA"]))  # fmt: skip
@settings(deadline=None, max_examples=40)
def test_arbitrary_ciphertexts_are_rejected(key, text, context, head):
    with pytest.raises(InvalidRequest):
        decrypt(key, head + text, context, "")


@settings(deadline=None, max_examples=300)
@given(st.text(alphabet="AQgw+/=\n\r !-_é", max_size=12))
def test_base64_decoding_is_strict(text):
    bare = text.replace("\n", "").replace("\r", "")
    if re.fullmatch("([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?", bare):
        assert decode(text) == base64.b64decode(bare)
    else:
        with pytest.raises(InvalidRequest, match="illegal base64 data at input byte"):
            decode(text)


def test_rsa_pkcs1v15_padding():
    type_ = KEY_TYPES["rsa-2048"]
    key = Key("k", type_, {1: Version(type_, type_.generate(0), b"", _CREATED)}, latest_version=1)
    text = key.versions[1].public.encrypt(b"hello", PKCS1v15())
    sealed = "vault:v1:" + base64.b64encode(text).decode()
    assert decrypt(key, sealed, "", "", "pkcs1v15") == b"hello"
    newer = rewrap(key, sealed, "", 0, "pkcs1v15", "oaep")["ciphertext"]
    assert decrypt(key, newer, "", "") == b"hello"
    # decrypts to itself, so it has no valid padding
    wrong = "vault:v1:" + base64.b64encode(bytes(255) + b"\1").decode()
    for use in (lambda: decrypt(key, wrong, "", "", "pkcs1v15"), lambda: rewrap(key, wrong, "", 0, "pkcs1v15")):
        with pytest.raises(InvalidRequest, match="decryption error"):  # an error rather than random bytes
            use()
    with pytest.raises(InvalidRequest, match=r"unknown padding scheme: pkcs1\. Use oaep or pkcs1v15"):
        encrypt(key, b"hello", "", "", 0, "pkcs1")
