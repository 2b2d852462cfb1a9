"""Which JWTs are accepted, in the cases where PyJWT's defaults differ from Vault's."""

import hmac
import string
import subprocess
import sys
from base64 import b64encode, urlsafe_b64encode

import pytest
from caveau.framework.formats.web_tokens import WebToken
from caveau.tests.support.rsa_keys import OTHER_RSA, RSA
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa

RS256 = '{"alg":"RS256"}'


def sign(header=RS256, claims='{"sub":"ann"}', key=RSA, *, padded=False):
    """Sign raw JSON with RS256, without PyJWT."""

    def encode(raw):
        return urlsafe_b64encode(raw).decode().rstrip("" if padded else "=")

    signed = f"{encode(header.encode())}.{encode(claims.encode())}"
    return f"{signed}.{encode(key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))}"


def is_valid(text, key=RSA, algorithms=("RS256",)):
    return WebToken.parse(text).jws.is_signed_with(key.public_key(), algorithms)


@pytest.mark.parametrize(
    "claims", ['{"sub":1,"jti":[2]}', '{"exp":1}', '{"nbf":1e12,"iat":1e12}', '{"aud":"other","iss":3}', '{"iat":"x"}']
)
def test_claims_are_left_to_the_caller(claims):
    assert is_valid(sign(claims=claims))


@pytest.mark.parametrize("kid", ["null", "7"])
def test_a_key_id_need_not_be_a_string(kid):
    assert is_valid(sign(f'{{"alg":"RS256","kid":{kid}}}'))


def test_padding_is_accepted():
    text = sign(padded=True)
    assert "=." in text
    assert is_valid(text)


@pytest.mark.parametrize("claims", [b64encode(b'{"n":"???>>>???"}').decode(), "e31", "eyAgfQ="])
def test_non_canonical_base64_is_accepted_and_verified_as_it_was_sent(claims):
    signed = f"{b64encode(RS256.encode()).decode()}.{claims}"
    signature = b64encode(RSA.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256())).decode()
    assert is_valid(f"{signed}.{signature}")


def test_another_encoding_of_the_signed_claims_does_not_verify():
    assert not is_valid(sign(claims="{}").replace(".e30.", ".e31."))


def test_unused_bits_of_the_signature_are_ignored():
    text, alphabet = sign(), string.ascii_uppercase + string.ascii_lowercase + string.digits + "-_"
    assert is_valid(text[:-1] + alphabet[alphabet.index(text[-1]) + 1])


@pytest.mark.filterwarnings("error")
def test_a_short_key_is_accepted_without_a_warning():
    key = rsa.generate_private_key(65537, 1024)
    assert is_valid(sign(key=key), key)


def test_only_the_signing_key_and_an_allowed_algorithm_verify():
    assert not is_valid(sign(), OTHER_RSA)
    assert not is_valid(sign(), ec.generate_private_key(ec.SECP256R1()))
    assert not is_valid(sign(), algorithms=["PS256"])
    assert not is_valid(sign(), algorithms=[])
    for header in ("{}", '{"alg":"none"}', '{"alg":["RS256"]}', '{"alg":{}}'):
        assert not is_valid(sign(header))


def test_a_public_key_is_not_used_as_an_hmac_secret():
    pem = RSA.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    signed = sign('{"alg":"HS256"}').rpartition(".")[0]
    mac = urlsafe_b64encode(hmac.digest(pem, signed.encode(), "sha256")).decode()
    assert not is_valid(f"{signed}.{mac}", algorithms=["RS256", "HS256"])


@pytest.mark.parametrize(
    ("header", "claims", "reason"),
    [
        ('{"alg":"RS256","crit":["x"],"x":1}', "{}", "unsupported crit or b64 header"),
        ('{"alg":"RS256","crit":["b64"],"b64":true}', "{}", "unsupported crit or b64 header"),
        (RS256, "[]", "claims are not a JSON object"),
        (RS256, '{"exp":NaN}', "not valid base64 and JSON"),
        (RS256, '{"exp":1e999}', "not valid base64 and JSON"),
        (RS256, '{"sub":"\\ud800"}', "not valid Unicode"),
        ('{"alg":"RS256","kid":"\\ud800"}', "{}", "not valid Unicode"),
        pytest.param(RS256, '{"a":' + "[" * 500 + "]" * 500 + "}", "not valid base64 and JSON", id="deep claims"),
        pytest.param('{"a":' + "[" * 9000 + "]" * 9000 + "}", "{}", "not valid base64 and JSON", id="deep header"),
        pytest.param(RS256, '{"a":"' + "x" * 50_000 + '"}', "too long", id="long"),
    ],
)
def test_malformed_tokens_are_rejected_even_if_they_are_signed(header, claims, reason):
    with pytest.raises(ValueError, match=reason):
        WebToken.parse(sign(header, claims))


@pytest.mark.parametrize(
    "text", ["..", "é.é.é", "\ud800.e30.", "e30.e30.\ud800", "e30.e30.!!!!", "e30!.e30."], ids=ascii
)
def test_invalid_base64_is_rejected(text):
    with pytest.raises(ValueError, match="not valid base64"):
        WebToken.parse(text)


@pytest.mark.slow
def test_pyjwt_is_not_imported_until_a_token_is_parsed():
    modules = "caveau.auth.jwt, caveau.auth.kubernetes, caveau.auth.gcp, caveau.engines.pki.acme.jws"
    subprocess.run([sys.executable, "-c", f"import sys, {modules}; assert 'jwt' not in sys.modules"], check=True)
