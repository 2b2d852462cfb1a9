import json
import secrets
from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.transit import key_wrapping
from caveau.tests.support.rsa_keys import RSA as OWN
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.keywrap import aes_key_wrap_with_padding

VECTORS = json.loads((Path(__file__).parent / "vectors" / "wrapping.json").read_text())
SHA256 = key_wrapping.oaep("SHA256")


@pytest.mark.parametrize("vector", VECTORS["kwp"], ids=range(len(VECTORS["kwp"])))
def test_aes_kwp_matches_nist_vectors(vector):
    kek, wrapped, key = (vector[name] and bytes.fromhex(vector[name]) for name in ("kek", "wrapped", "key"))
    both = OWN.public_key().encrypt(kek, SHA256) + wrapped
    if key is None:
        with pytest.raises(InvalidRequest, match="changed"):
            key_wrapping.unwrap(both, OWN, SHA256)
    else:
        assert key_wrapping.unwrap(both, OWN, SHA256) == key


@pytest.mark.parametrize("name", VECTORS["oaep"])
def test_oaep_matches_rsa_laboratories_vectors(name):
    p, q, d = (int(VECTORS["oaep"][name][part], 16) for part in "pqd")
    crt = rsa.rsa_crt_dmp1(d, p), rsa.rsa_crt_dmq1(d, q), rsa.rsa_crt_iqmp(p, q)
    key = rsa.RSAPrivateNumbers(p, q, d, *crt, rsa.RSAPublicNumbers(65537, p * q)).private_key()
    for case in VECTORS["oaep"][name]["cases"]:
        assert key.decrypt(bytes.fromhex(case["encrypted"]), key_wrapping.oaep(name.lower())) == bytes.fromhex(
            case["message"]
        )


@pytest.mark.parametrize("name", ["SHA1", "sha224", "Sha256", "SHA384", "sha512"])
def test_wrapping_round_trips(name):
    key = secrets.token_bytes(37)
    padding = key_wrapping.oaep(name)
    assert key_wrapping.unwrap(key_wrapping.wrap(key, OWN.public_key(), padding), OWN, padding) == key


@pytest.mark.parametrize("name", ["", "MD5", "SHA-256", "SHA3-256"])
def test_no_other_hash(name):
    with pytest.raises(InvalidRequest, match="unknown hash function"):
        key_wrapping.oaep(name)


INVALID_WRAPPED_KEYS = [
    (b"", "too short"),
    (bytes(256), "too short"),
    (bytes(300), "with a different wrapping key"),
    (key_wrapping.wrap(b"k" * 32, OWN.public_key(), key_wrapping.oaep("SHA512")), "different wrapping key"),
    (
        OWN.public_key().encrypt(b"k" * 16, SHA256) + aes_key_wrap_with_padding(b"k" * 16, b"x" * 32),
        "ephemeral AES key to be 256-bit",
    ),
    (OWN.public_key().encrypt(b"k" * 32, SHA256) + b"short", "changed"),
]


@pytest.mark.parametrize(("wrapped", "problem"), INVALID_WRAPPED_KEYS, ids=range(len(INVALID_WRAPPED_KEYS)))
def test_invalid_wrapped_keys_are_rejected(wrapped, problem):
    with pytest.raises(InvalidRequest, match=problem):
        key_wrapping.unwrap(wrapped, OWN, SHA256)
