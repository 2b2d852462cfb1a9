"""Tests for the signature schemes, against published vectors and what other servers accept."""

import base64
import hashlib

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.transit import macs
from caveau.engines.transit.signing import HASHES, NO_HASH, parse_scheme
from caveau.tests.support.rsa_keys import RSA
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed

from .published_vectors import read_lines, read_records

_CURVES = {"P-256": ec.SECP256R1(), "P-384": ec.SECP384R1(), "P-521": ec.SECP521R1()}
_NAMES = {"SHA-1": "sha1", "SHA1": "sha1"} | {f"SHA{dash}{bits}": f"sha2-{bits}" for bits in (224, 256, 384, 512)
                                             for dash in ("", "-")}  # fmt: skip


def build_scheme(hash_name="sha2-256", algorithm="", marshaling="asn1", salt_length="auto", prehashed=False):
    return parse_scheme(hash_name, algorithm, marshaling, salt_length, prehashed)


def verifies(scheme_, key, signature, data) -> bool:
    try:
        scheme_.verify(key, signature, data)
    except InvalidSignature:
        return False
    return True


@pytest.fixture(scope="module")
def rsa_key():
    return RSA


def test_ecdsa_agrees_with_nist_about_which_signatures_are_right():
    """FIPS 186-3 ECDSA2VS, SigVer. The ``jws`` form is r and s exactly as the vectors give them."""
    right = wrong = 0
    for heading, v in read_records("asymmetric/ECDSA/FIPS_186-3/SigVer.rsp", r"\[(P-\d+),(SHA-?\d+)\]"):
        if not heading or "R" not in v:
            continue
        curve, name = _CURVES.get(heading[0]), _NAMES[heading[1]]
        if curve is None:
            continue
        x, y, r, s = (int(v[part], 16) for part in ("Qx", "Qy", "R", "S"))
        try:
            key = ec.EllipticCurvePublicNumbers(x, y, curve).public_key()
        except ValueError:
            continue  # not a point on the curve
        size = (curve.key_size + 7) // 8
        expected = v["Result"].startswith("P")
        signature = r.to_bytes(size) + s.to_bytes(size)
        assert verifies(build_scheme(name, marshaling="jws"), key, signature, bytes.fromhex(v["Msg"])) is expected
        digest = hashlib.new(macs.HASHES[name], bytes.fromhex(v["Msg"])).digest()
        assert verifies(build_scheme(name, marshaling="jws", prehashed=True), key, signature, digest) is expected
        right, wrong = right + expected, wrong + (not expected)
    assert right >= 40
    assert wrong >= 60


@pytest.mark.parametrize(("file", "algorithm"), [("SigVer15_186-3.rsp", "pkcs1v15"), ("SigVerPSS_186-3.rsp", "pss")])
def test_rsa_agrees_with_nist_about_which_signatures_are_right(file, algorithm):
    """FIPS 186-3 RSA2VS, SigVer15 and SigVerPSS."""
    modulus, right, wrong = 0, 0, 0
    for _, v in read_records(f"asymmetric/RSA/FIPS_186-2/{file}", r"\[(mod) = \d+\]"):
        modulus = int(v.get("n", "0"), 16) or modulus
        if "S" not in v or int(v["e"], 16) < 3 or modulus.bit_length() < 2048:
            continue
        try:
            key = rsa.RSAPublicNumbers(int(v["e"], 16), modulus).public_key()
        except ValueError:
            continue
        expected = v["Result"].startswith("P")
        is_valid = verifies(
            build_scheme(_NAMES[v["SHAAlg"]], algorithm), key, bytes.fromhex(v["S"]), bytes.fromhex(v["Msg"])
        )
        assert is_valid is expected, v
        right, wrong = right + expected, wrong + (not expected)
    assert right >= 5
    assert wrong >= 20


def test_ed25519_signs_as_published():
    """The vectors of the Ed25519 authors: ``secret+public:public:message:signature+message:``."""
    checked = 0
    for line in read_lines("asymmetric/Ed25519/sign.input")[::8]:
        if not line:
            continue
        secret, public, message, signed, _ = line.split(":")
        data, signature = bytes.fromhex(message), bytes.fromhex(signed)[:64]
        key = ed25519.Ed25519PrivateKey.from_private_bytes(bytes.fromhex(secret)[:32])
        assert key.public_key().public_bytes_raw().hex() == public
        assert build_scheme("sha3-512", prehashed=True).sign(key, data) == signature
        assert verifies(build_scheme(), key.public_key(), signature, data)
        assert not verifies(build_scheme(), key.public_key(), signature, data + b"x")
        checked += 1
    assert checked >= 100


def test_a_jws_of_rfc_7515():
    """RFC 7515 appendix A.3: ES256, with the signature exactly as printed there."""
    x, y = (int.from_bytes(base64.urlsafe_b64decode(text + "=")) for text in (
        "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU", "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"))  # fmt: skip
    key = ec.EllipticCurvePublicNumbers(x, y, ec.SECP256R1()).public_key()
    signed = (
        "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0"
        "cnVlfQ"
    )
    text = "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q"
    scheme_ = build_scheme(marshaling="jws")
    assert verifies(scheme_, key, scheme_.decode_signature(text), signed.encode())
    assert scheme_.encode_signature(scheme_.decode_signature(text)) == text


@pytest.mark.parametrize("prehashed", [False, True])
@pytest.mark.parametrize("name", sorted(HASHES))
@pytest.mark.parametrize("algorithm", ["pss", "pkcs1v15"])
def test_other_code_accepts_what_rsa_keys_sign(rsa_key, name, algorithm, prehashed):
    kind = HASHES[name]
    data = hashlib.new(macs.HASHES[name], b"data").digest() if prehashed else b"data"
    signature = build_scheme(name, algorithm, prehashed=prehashed).sign(rsa_key, data)
    pad = padding.PSS(padding.MGF1(kind), padding.PSS.MAX_LENGTH) if algorithm == "pss" else padding.PKCS1v15()
    rsa_key.public_key().verify(signature, data, pad, Prehashed(kind) if prehashed else kind)
    assert verifies(build_scheme(name, algorithm, prehashed=prehashed), rsa_key.public_key(), signature, data)
    assert not verifies(build_scheme(name, algorithm, prehashed=prehashed), rsa_key.public_key(), signature, data[::-1])


@pytest.mark.parametrize(
    ("asked", "size"), [("auto", 222), ("0", 222), ("hash", 32), ("-1", 32), ("1", 1), ("222", 222)]
)
def test_salt_has_the_requested_length(rsa_key, asked, size):
    signature = build_scheme(salt_length=asked).sign(rsa_key, b"data")
    public = rsa_key.public_key()
    assert verifies(build_scheme(salt_length=str(size)), public, signature, b"data")
    assert not verifies(build_scheme(salt_length=str(size - 1 or 2)), public, signature, b"data")
    assert verifies(build_scheme(), public, signature, b"data")


@pytest.mark.parametrize("asked", ["223", "99999"])
def test_oversized_salt_is_rejected(rsa_key, asked):
    for use in (lambda s: s.sign(rsa_key, b"x"), lambda s: s.verify(rsa_key.public_key(), b"x" * 256, b"x")):
        with pytest.raises(InvalidRequest, match=f"requested salt length {asked} is invalid"):
            use(build_scheme(salt_length=asked))


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ({"hash_name": "md5"}, 'invalid hash algorithm "md5"'),
        ({"hash_name": ""}, 'invalid hash algorithm ""'),
        ({"marshaling": "x"}, 'invalid marshaling type "x"'),
        ({"salt_length": "x"}, "salt length neither 'auto', 'hash', nor an int: x"),
        ({"salt_length": "1" * 30}, "salt length neither 'auto', 'hash', nor an int: 1"),
        ({"salt_length": "-2"}, "salt length is invalid: -2"),
    ],
)
def test_invalid_schemes_are_rejected(arguments, problem):
    with pytest.raises(InvalidRequest, match=problem):
        build_scheme(**arguments)


def test_without_a_hash_rsa_pads_what_it_is_given(rsa_key):
    bare = build_scheme(NO_HASH, "pkcs1v15", prehashed=True)
    bare.check("rsa")
    signature = bare.sign(rsa_key, b"anything")
    numbers = rsa_key.public_key().public_numbers()
    block = pow(int.from_bytes(signature), numbers.e, numbers.n).to_bytes(256)
    assert block == b"\0\1" + b"\xff" * (256 - 3 - 8) + b"\0anything"  # RFC 8017 section 9.2, without DigestInfo
    assert verifies(bare, rsa_key.public_key(), signature, b"anything")
    assert not verifies(bare, rsa_key.public_key(), signature, b"x" * 300)
    with pytest.raises(InvalidRequest, match="message too long"):
        bare.sign(rsa_key, b"x" * 246)
    for scheme_ in (
        build_scheme(NO_HASH),
        build_scheme(NO_HASH, "pkcs1v15"),
        build_scheme(NO_HASH, "pss", prehashed=True),
    ):
        with pytest.raises(InvalidRequest, match="requires both prehashed=true and signature_algorithm=pkcs1v15"):
            scheme_.check("rsa")
        scheme_.check("ed25519")


@pytest.mark.parametrize("algorithm", ["pss", "pkcs1v15"])
def test_a_digest_of_another_length_is_not_signed_by_rsa(rsa_key, algorithm):
    scheme_ = build_scheme("sha2-256", algorithm, prehashed=True)
    with pytest.raises(InvalidRequest, match="input must be hashed"):
        scheme_.sign(rsa_key, b"short")
    assert not verifies(scheme_, rsa_key.public_key(), b"x" * 256, b"short")


def test_unknown_rsa_padding_is_rejected(rsa_key):
    with pytest.raises(InvalidRequest, match="unsupported rsa signature algorithm x"):
        build_scheme(algorithm="x").sign(rsa_key, b"data")


@pytest.mark.parametrize("curve", _CURVES.values(), ids=_CURVES)
@pytest.mark.parametrize("marshaling", ["asn1", "jws"])
@pytest.mark.parametrize("length", [1, 20, 32, 64, 200])
def test_ecdsa_accepts_digests_of_any_length(curve, marshaling, length):
    key, digest = ec.generate_private_key(curve), bytes(range(1, length + 1))
    scheme_ = build_scheme(marshaling=marshaling, prehashed=True)
    signature = scheme_.sign(key, digest)
    assert verifies(scheme_, key.public_key(), signature, digest)
    assert not verifies(scheme_, key.public_key(), signature, b"\xff" + digest[1:])
    assert not verifies(scheme_, key.public_key(), signature, b"")
    with pytest.raises(InvalidRequest, match="hash cannot be empty"):
        scheme_.sign(key, b"")


@pytest.mark.parametrize(("curve", "size"), [("P-256", 64), ("P-384", 96), ("P-521", 132)])
def test_jws_signatures_of_ecdsa_have_one_length(curve, size):
    key, scheme_ = ec.generate_private_key(_CURVES[curve]), build_scheme(marshaling="jws")
    signatures = [scheme_.sign(key, b"data") for _ in range(20)]
    assert {len(signed) for signed in signatures} == {size}
    signature, half = signatures[0], size // 2
    longer = signature[:half] + b"\0" + signature[half:]  # the same two numbers
    for mangled in (signature[:-1], signature + b"\0", b"\0" + signature, longer, b""):
        assert not verifies(scheme_, key.public_key(), mangled, b"data")


@pytest.mark.parametrize("mangled", [b"", b"\0", b"0", b"0\x03\x02\x01"])
def test_malformed_signature_is_an_error(mangled):
    key = ec.generate_private_key(ec.SECP256R1())
    with pytest.raises(InvalidRequest, match="supplied signature is invalid"):
        build_scheme().verify(key.public_key(), mangled, b"data")
    with pytest.raises(InvalidRequest, match="supplied signature is invalid"):
        build_scheme().verify(key.public_key(), build_scheme().sign(key, b"data") + b"\0", b"data")


@pytest.mark.parametrize("text", ["!!", "AA", "AA==\0", "é"])
def test_invalid_base64_is_rejected(text):
    with pytest.raises(InvalidRequest, match="invalid base64 signature value"):
        build_scheme().decode_signature(text)


@pytest.mark.parametrize("text", ["AAA=", "A/AA", "A+AA", "!", "A"])
def test_jws_text_is_base64url_without_padding(text):
    with pytest.raises(InvalidRequest, match="invalid base64 signature value"):
        build_scheme(marshaling="jws").decode_signature(text)
