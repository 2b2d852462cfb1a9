import pytest
from caveau.engines.pki.acme.jws import Message, public_jwk, thumbprint
from caveau.engines.pki.acme.problems import BadPublicKey, BadSignatureAlgorithm, Unauthorized
from caveau.tests.engines.pki.acme.client import Client, b64
from cryptography.hazmat.primitives.asymmetric import ec, rsa


@pytest.mark.parametrize("alg", ["ES256", "ES384", "ES512", "EdDSA", "RS256", "RS512", "PS256"])
def test_algorithms(alg):
    client = Client(None, "", alg)
    message = Message.parse(client.sign({"alg": alg}, {"x": 1}))
    jwk = public_jwk({**client.jwk, "kid": "ignored"})
    message.verify(jwk)
    with pytest.raises(Unauthorized):
        Message.parse(client.sign({"alg": alg}, {"x": 2}) | {"payload": b64(b'{"x": 3}')}).verify(jwk)
    with pytest.raises(BadSignatureAlgorithm):
        message.verify_mac(b"key")


def test_rfc_7638_thumbprint():
    """RFC 7638, section 3.1."""
    jwk = {
        "kty": "RSA",
        "n": "0vx7agoebGcQSuuPiLJXZptN9nndrQmbXEps2aiAFbWhM78LhWx4cbbfAAtVT86zwu1RK7aPFFxuhDR1L6tSoc_BJECPebWKRXjB"
        "ZCiFV4n3oknjhMstn64tZ_2W-5JsGY4Hc5n9yBXArwl93lqt7_RN5w6Cf0h4QyQ5v-65YGjQR0_FDW2QvzqY368QQMicAtaSqzs8"
        "KJZgnYb9c7d0zgdAZHzu6qMQvRL5hajrn1n91CbOpbISD08qNLyrdkt-bFTWhAI4vMQFh6WeZu0fM4lFd2NcRwr3XPksINHaQ-G_"
        "xBniIqbw0Ls1jF44-csFCur-kEgU8awapJzKnqDKgw",
        "e": "AQAB",
        "alg": "RS256",
        "kid": "2011-04-29",
    }
    assert thumbprint(public_jwk(jwk)) == "NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs"


@pytest.mark.parametrize(
    "jwk",
    [
        None, {}, {"kty": "oct", "k": "AAAA"}, {"kty": "EC"}, {"kty": "EC", "crv": "P-256", "x": "AA", "y": "AA"},
        {"kty": "EC", "crv": "secp256k1", "x": b64(b"x" * 32), "y": b64(b"x" * 32)},
        {"kty": "EC", "crv": "P-256", "x": b64(b"x" * 32), "y": b64(b"x" * 32)},
        {"kty": "EC", "crv": ["P-256"], "x": "", "y": ""}, {"kty": "OKP", "crv": "Ed25519", "x": "AA"},
        {"kty": "OKP", "crv": "X25519", "x": b64(b"x" * 32)}, {"kty": "RSA", "e": "AQAB", "n": ""},
        {"kty": ["RSA"], "e": "AQAB", "n": "AQAB"}, {"kty": "RSA", "e": "AQAB", "n": "="},
        {"kty": "RSA", "e": "AQAB", "n": b64(b"\xff" * 2000)},
    ],
    ids=str,
)  # fmt: skip
def test_invalid_keys_are_rejected(jwk):
    with pytest.raises(BadPublicKey):
        public_jwk(jwk)


def test_weak_keys():
    client = Client(None, "", "RS256", rsa.generate_private_key(65537, 1024))
    with pytest.raises(BadPublicKey, match="2048 to 8192 bits"):
        public_jwk(client.jwk)


def test_a_key_is_for_one_algorithm():
    client = Client(None, "", "ES256", ec.generate_private_key(ec.SECP384R1()))
    with pytest.raises(BadSignatureAlgorithm) as error:
        Message.parse({"protected": b64(b'{"alg": "ES256"}'), "payload": "", "signature": ""}).verify(
            public_jwk(client.jwk)
        )
    assert error.value.document["algorithms"] == ["ES384"]
