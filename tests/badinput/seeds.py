"""A valid or nearly valid request for each route that reads input from a caller without a token.

A seed is a function of the server, because nonces, challenges and codes work only once.
"""

import hashlib
import itertools
import json
import time
from base64 import b64decode
from collections.abc import Callable
from functools import cache
from typing import Any
from urllib.parse import parse_qsl, quote, urlsplit

import cbor2
import pysequoia
from caveau.tests.support.rsa_keys import RSA
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, pkcs7
from cryptography.x509 import ocsp
from jwt.algorithms import ECAlgorithm, RSAAlgorithm

from ..engines.pki.acme.client import csr, new_key
from ..server.conftest import CertificateAuthority
from .fuzzed_server import CALLBACK, FuzzedServer
from .mutations import (
    Encoded,
    as_bytes,
    as_cbor,
    as_json,
    b64,
    b64url,
    der,
    joined,
    openpgp,
    render,
)  # fmt: skip
from .seed_parts import Seed, certificate, decoded, jws, pem, signed_der, web_token

SEEDS: dict[str, Callable[[FuzzedServer], Seed]] = {}
"""By method and path. A third word distinguishes the seeds of one route."""


def seed(*routes: str):
    return lambda build: SEEDS.update(dict.fromkeys(routes, build))


def fixed(route: str, status: int, text: str = "", /, **data: Any) -> None:
    captures = {name: data.pop(name) for name in list(data) if f"{{{name}}}" in route}
    SEEDS[route] = lambda _: Seed(data, status, text, captures=captures)


# Auth methods

fixed("POST auth/approle/login", 200, role_id="role", secret_id="secret")
fixed("POST auth/github/login", 403, token="ghp_a")
fixed("POST auth/userpass/login/{username}", 400, "invalid username", username="ann", password="wrong")
fixed(
    "POST auth/oidc/oidc/auth_url", 200, "state=", role="r", redirect_uri=CALLBACK.replace("82", "9"), client_nonce="n"
)

SEEDS |= {
    "POST auth/jwt/login": lambda server: Seed({"role": "r", "jwt": web_token(server)}),
    "POST auth/jwt/cel/login": lambda server: Seed({"role": "r", "jwt": web_token(server)}, 400),
    "POST auth/kubernetes/login": lambda server: Seed({"role": "r", "jwt": web_token(server)}, 403),
    "POST auth/azure/login": lambda server: Seed({"role": "r", "jwt": web_token(server, "RS256")}, 400, "signature"),
    "POST auth/gcp/login": lambda server: Seed({"role": "r", "jwt": web_token(server, "RS256")}, 400, "signature"),
}


@seed("POST auth/cert/login")
def _(server):
    escaped = Encoded(pem(certificate(server)), lambda value: quote(as_bytes(value)))
    return Seed({"name": "r"}, headers={"X-Client-Cert": joined('Hash=1;Cert="', escaped, '";URI=spiffe://a')})


@seed("POST auth/cert/login chain")
def _(server):
    """The intermediates have all issued each other, so the number of possible chains is exponential."""
    authority = CertificateAuthority(server.home, "loop")
    chain = [authority._sign(authority.name, authority.key, ca=number > 0) for number in range(12)]
    text = joined(*(pem(der(entry.public_bytes(Encoding.DER), bombs=())) for entry in chain))
    escaped = Encoded(text, lambda value: quote(as_bytes(value)))
    return Seed({}, 400, "invalid certificate", headers={"X-Client-Cert": joined('Cert="', escaped, '"')})


@seed("POST auth/aws/login iam")
def _(server):
    signature = "AWS4-HMAC-SHA256 Credential=a/20260101/us-east-1/sts/aws4_request, SignedHeaders=host, Signature=00"
    return Seed({
        "role": "r", "iam_http_request_method": "POST", "iam_request_url": b64("https://sts.amazonaws.com/"),
        "iam_request_body": b64("Action=GetCallerIdentity&Version=2011-06-15"),
        "iam_request_headers": b64(as_json({"Authorization": [signature], "X-Amz-Date": "20260101T000000Z"})),
    }, 400, "upstream")  # fmt: skip


@seed("POST auth/aws/login pkcs7")
def _(server):
    builder = pkcs7.PKCS7SignatureBuilder().set_data(b"{}")
    builder = builder.add_signer(server.authority.cert, server.authority.key, hashes.SHA256())
    message = builder.sign(Encoding.DER, [pkcs7.PKCS7Options.NoCerts])
    return Seed({"role": "r", "pkcs7": b64(der(message))}, 400, "failed to verify the signature")


fixed("POST auth/aws/login detached", 400, "unsuccessful", role="r", identity=b64(b"{}"), signature=b64(bytes(128)))


def _login_state(server: FuzzedServer) -> dict[str, Any]:
    url = server.call("POST", "auth/oidc/oidc/auth_url", role="r", redirect_uri=CALLBACK, client_nonce="n")["auth_url"]
    return {"state": dict(parse_qsl(urlsplit(url).query))["state"], "client_nonce": "n"}


SEEDS |= {
    "GET auth/oidc/oidc/callback": lambda server: Seed(_login_state(server) | {"code": "c", "error": ""}, 400),
    "POST auth/oidc/oidc/callback": lambda server: Seed(_login_state(server) | {"id_token": web_token(server)}, 400),
    "POST auth/oidc/oidc/poll": lambda server: Seed(_login_state(server), 400),
}

# Passkeys, invitations and MFA

_NAMES = (f"user{number}" for number in itertools.count())


def _credential(credential: dict[str, Any], **response: Any) -> dict[str, Any]:
    client_data = json.loads(decoded(credential["response"]["clientDataJSON"])) | {
        "tokenBinding": {"status": "supported"}
    }
    response = {name: b64url(value) for name, value in response.items()}
    return credential | {
        "response": credential["response"] | {"clientDataJSON": b64url(as_json(client_data))} | response
    }


def _assertion(server: FuzzedServer) -> dict[str, Any]:
    credential = server.device.sign(server.call("POST", "identity/passkey/challenge"))
    rp_id_hash = decoded(credential["response"]["authenticatorData"])[:32]
    data = joined(rp_id_hash, b"\x85", bytes(4), as_cbor({"hmac-secret": bytes(32), "uvm": [[2, 4, 2]]}))
    credential = _credential(credential, authenticatorData=data)
    signed = render(data) + hashlib.sha256(decoded(render(credential["response"]["clientDataJSON"]))).digest()
    credential["response"]["signature"] = b64url(der(server.device.key.sign(signed, ec.ECDSA(hashes.SHA256()))))
    return credential


def _invitation(server: FuzzedServer) -> str:
    if server.exchange("POST", "identity/invitation/lookup", {"token": server.invitation}).status != 200:
        server.invitation = server.call("POST", "identity/user", name=next(_NAMES))["invitation"]["token"]
    return server.invitation


def _registration(server: FuzzedServer, kind: str) -> dict[str, Any]:
    token = _invitation(server)
    credential = server.device.create(server.call("POST", "identity/invitation/passkey-options", token=token))
    data = cbor2.loads(decoded(credential["response"]["attestationObject"]))["authData"]
    data = joined(data[:32], b"\xc5", data[33:87], as_cbor(cbor2.loads(data[87:])), as_cbor({"credProtect": 2}))
    # The server asks for no attestation, but the library verifies any that it is sent.
    statement = {"alg": -7, "sig": bytes(70), "x5c": [certificate(server)]}
    tpm_key = b"\0\x23\0\x0b" + bytes(6) + b"\0\x10\0\x10\0\x03\0\x10" + bytes(4)
    statement |= {
        "tpm": {"ver": "2.0", "pubArea": tpm_key, "certInfo": bytes(80)},
        "android-safetynet": {"ver": "1", "response": Encoded(web_token(server), as_bytes)},
    }.get(kind, {})  # fmt: skip
    attestation = as_cbor({"fmt": kind, "attStmt": {} if kind == "none" else statement, "authData": data})
    credential = _credential(credential, attestationObject=attestation)
    return {"token": token, "credential": credential | {"clientExtensionResults": {"credProps": {"rk": True}}}}


def _pending_login(server: FuzzedServer, **data: Any) -> Seed:
    auth = server.call("POST", "auth/userpass/login/bob", "", password="pw")
    return Seed({"mfa_request_id": auth["mfa_requirement"]["mfa_request_id"], **data}, 403)


SEEDS |= {
    "POST identity/passkey/login": lambda server: Seed({"credential": _assertion(server)}),
    "POST identity/invitation/lookup": lambda server: Seed({"token": _invitation(server)}),
    "POST identity/invitation/passkey-options": lambda server: Seed({"token": _invitation(server)}),
    "POST identity/invitation/accept": lambda server: Seed(_registration(server, "none")),
    **{
        f"POST identity/invitation/accept {kind}": lambda server, kind=kind: Seed(_registration(server, kind), 400)
        for kind in ("packed", "tpm", "fido-u2f", "apple", "android-key", "android-safetynet")
    },
    "POST identity/mfa/login-enrollment": lambda server: _pending_login(server, mfa_method_id=server.method),
    "POST sys/mfa/validate": lambda server: _pending_login(server, mfa_payload={server.method: ["1234567"]}),
    "POST auth/userpass/login/bob mfa": lambda server: Seed(
        {"password": "pw"}, 403, headers={"X-Vault-MFA": joined(server.method, ":passcode=", "1234567")}
    ),
}  # fmt: skip

# The OIDC provider

_PROVIDER = "identity/oidc/provider/default"
_VERIFIER = "v" * 43


def _authorization(server: FuzzedServer) -> dict[str, Any]:
    request = {"client_id": server.client["client_id"], "redirect_uri": CALLBACK, "response_type": "code"}
    return request | {"scope": "openid", "state": "s", "prompt": "", "max_age": 10**6, "code_challenge": _VERIFIER}


def _code_grant(server: FuzzedServer) -> dict[str, Any]:
    code = server.call("POST", f"{_PROVIDER}/authorize", server.session, **_authorization(server))["code"]
    return {"grant_type": "authorization_code", "code": code, "redirect_uri": CALLBACK, "code_verifier": _VERIFIER}


def _client(server: FuzzedServer) -> dict[str, Any]:
    return {name: server.client[name] for name in ("client_id", "client_secret")}


def _tokens(server: FuzzedServer) -> dict[str, Any]:
    return server.call("POST", f"{_PROVIDER}/token", "", **_code_grant(server), **_client(server))


@seed(f"POST {_PROVIDER}/token code")
def _(server):
    basic = joined("Basic ", b64(joined(*_client(server).values(), separator=b":")))
    return Seed(_code_grant(server), headers={"Authorization": basic})


@seed(f"POST {_PROVIDER}/token refresh")
def _(server):
    grant = {"grant_type": "refresh_token", "refresh_token": _tokens(server)["refresh_token"], "scope": "openid"}
    return Seed(grant | _client(server))


@seed(f"GET {_PROVIDER}/logout")
def _(server):
    hint = jws(server.key, {"alg": "ES256", "kid": "1"}, {"aud": server.client["client_id"], "sub": "a", "sid": "s"})
    return Seed({"id_token_hint": hint, "post_logout_redirect_uri": CALLBACK, "state": "s"}, 303)


SEEDS |= {
    f"POST {_PROVIDER}/authorize/check": lambda server: Seed(_authorization(server), text="login_challenge"),
    f"POST {_PROVIDER}/logout/check": lambda server: Seed(
        {"client_id": server.client["client_id"], "post_logout_redirect_uri": CALLBACK, "sid": "s"}
    ),
    "POST identity/oidc/browser/logout": lambda server: Seed(
        {}, 204, headers={"Cookie": joined("__Host-caveau-browser=", joined("root", "a", "0" * 64, separator=b"."))}
    ),
    f"GET {_PROVIDER}/userinfo": lambda server: Seed(
        {}, headers={"Authorization": joined("Bearer ", _tokens(server)["access_token"])}
    ),
}  # fmt: skip

# PKI and ACME

_OCSP_SUCCESSFUL = "\x0a\x01\x00"


def _ocsp_request(server: FuzzedServer) -> Encoded:
    root = x509.load_pem_x509_certificate(server.pki_root["certificate"].encode())
    builder = ocsp.OCSPRequestBuilder().add_certificate(root, root, hashes.SHA256())
    return der(builder.add_extension(x509.OCSPNonce(bytes(16)), False).build().public_bytes(Encoding.DER))


def _acme(server: FuzzedServer, resource: str, payload: Any, status: int = 200, *, by_key=False, **captures) -> Seed:
    header = server.acme_header(resource.format(**captures), by_key=by_key)
    return Seed(as_json(jws(server.key, header, payload, compact=False), ()), status, captures=captures)


@seed("POST pki/acme/new-account")
def _(server):
    header = {"alg": "HS256", "kid": "k", "url": server.acme_header("new-account")["url"]}
    key = new_key()
    jwk = ECAlgorithm.to_jwk(key.public_key(), as_dict=True)
    payload = {"contact": ["mailto:a@b.example"], "externalAccountBinding": jws(key, header, jwk, compact=False)}
    message = jws(key, server.acme_header("new-account", by_key=True) | {"jwk": jwk}, payload, compact=False)
    return Seed(as_json(message, ()), 403, "another ACME directory")


@seed("POST pki/acme/new-account rsa")
def _(server):
    numbers = RSAAlgorithm.to_jwk(RSA.public_key(), as_dict=True)
    jwk = {"kty": "RSA", "n": b64url(decoded(numbers["n"])), "e": b64url(decoded(numbers["e"]))}
    header = server.acme_header("new-account", by_key=True) | {"alg": "RS256", "jwk": jwk}
    return Seed(
        {"protected": b64url(as_json(header)), "payload": "e30", "signature": b64url(bytes(256))}, 403, "does not match"
    )


@seed("POST pki/acme/new-order")
def _(server):
    identifiers = [{"type": "dns", "value": "*.a.example"}, {"type": "dns", "value": "xn--bcher-kva.example"}]
    end = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 7200))
    payload = {
        "identifiers": [*identifiers, {"type": "ip", "value": "127.0.0.1"}],
        "notAfter": end,
        "replaces": "AA.AQ",
    }
    return _acme(server, "new-order", payload, 201)


@seed("POST pki/acme/order/{order}/finalize")
def _(server):
    key, order = new_key(), server.ready_order("app.example").removeprefix("order/")
    request = signed_der(decoded(csr("app.example", key=key, common_name="app.example")), key)
    return _acme(server, "order/{order}/finalize", {"csr": b64url(request)}, order=order)


@seed("POST pki/acme/key-change")
def _(server):
    other = new_key()
    header = {
        "alg": "ES256",
        "jwk": ECAlgorithm.to_jwk(other.public_key(), as_dict=True),
        "url": server.acme_header("key-change")["url"],
    }
    # The old key is wrong, because the other seeds need the account.
    inner = jws(other, header, {"account": server.account.kid, "oldKey": header["jwk"]}, compact=False)
    return _acme(server, "key-change", inner, 400)


SEEDS |= {
    "POST pki/ocsp": lambda server: Seed(_ocsp_request(server), text=_OCSP_SUCCESSFUL),
    "GET pki/ocsp/{request}": lambda server: Seed(
        {}, text=_OCSP_SUCCESSFUL, captures={"request": b64(_ocsp_request(server))}
    ),
    "POST pki/acme/revoke-cert": lambda server: _acme(
        server, "revoke-cert", {"certificate": b64url(certificate(server)), "reason": 1}, 404, by_key=True
    ),
    "POST pki/acme/account/{kid}": lambda server: _acme(
        server, "account/{kid}", {"contact": ["mailto:a@b.example"]}, kid=server.account.kid.rpartition("/")[2]
    ),
}  # fmt: skip
fixed("GET pki/acme/renewal-info/{id}", 404, id=joined(b64url(bytes(20)), ".", b64url(b"\x01\x02")))
fixed("GET pki/issuer/{issuer}/roles/{role}/acme/directory", 400, issuer="default", role="none")
fixed("GET pki/cert/{serial}", 404, serial="01:02")
fixed("GET pki/issuers", 200, list="true", after="0", limit="1")
fixed("POST ssh/verify", 400, otp="00000000-0000-0000-0000-000000000000")

# The system backend


@cache
def _pgp_key() -> Encoded:
    return openpgp(bytes(pysequoia.Tsk.generate("operator").extract_certificate()))


def _wrong_share(server: FuzzedServer) -> Encoded:
    return b64(bytes(32) + b64decode(server.shares[0])[-1:])


@seed("POST sys/generate-root/attempt")
def _(server):
    server.call("DELETE", "sys/generate-root/attempt")
    return Seed({"pgp_key": b64(_pgp_key())})


@seed("POST sys/rekey/init")
def _(server):
    server.call("DELETE", "sys/rekey/init")
    keys = [b64(_pgp_key()), str(pysequoia.Cert.from_bytes(render(_pgp_key())))]
    return Seed({"secret_shares": 2, "secret_threshold": 2, "pgp_keys": keys, "backup": True})


def _second_share(server: FuzzedServer, operation: str, start: str, **settings: Any) -> Seed:
    server.call("DELETE", f"sys/{operation}/{start}")
    nonce = server.call("POST", f"sys/{operation}/{start}", **settings)["nonce"]
    server.call("POST", f"sys/{operation}/update", key=server.shares[1], nonce=nonce)
    return Seed({"key": _wrong_share(server), "nonce": nonce}, 400)


@seed("DELETE sys/rekey/init")
def _(server):
    server.call("DELETE", "sys/rekey/init")
    return Seed({"nonce": server.call("POST", "sys/rekey/init", secret_shares=1, secret_threshold=1)["nonce"]}, 204)


@seed("POST sys/unseal")
def _(server):
    server.exchange("POST", "sys/seal", token=server.token)
    server.call("POST", "sys/unseal", reset=True)
    server.call("POST", "sys/unseal", key=server.shares[1])
    return Seed({"key": _wrong_share(server), "migrate": False}, 400)


@seed("POST sys/storage/raft/bootstrap/answer")
def _(server):
    server.call("POST", "sys/storage/raft/bootstrap/challenge", server_id="new")
    proof = {"answer": b64(bytes(32)), "public_key": b64(bytes(32)), "token": ""}
    return Seed({"server_id": "new", "cluster_addr": "", "non_voter": True, **proof}, 400)


def _token_seed(token: Callable[[FuzzedServer], Any], status: int) -> Callable[[FuzzedServer], Seed]:
    return lambda server: Seed({}, status, headers={"X-Vault-Token": token(server)})


def _protobuf(number: int, inner: Any) -> Encoded:
    bombs = (b"\x0b" * 5000, b"\x0a\xff\xff\xff\xff\x07", b"\x08" + b"\xff" * 5000)  # groups, a length, a varint
    return Encoded(inner, lambda value: bytes([number << 3 | 2, len(as_bytes(value)) & 127]) + as_bytes(value), bombs)


def _wrapping_token(server: FuzzedServer) -> Encoded:
    return jws(server.key, {"alg": "ES256"}, {"jti": "hvs.a"})


def _batch_token(server: FuzzedServer) -> Encoded:
    token = server.call("POST", "auth/approle/login", "", role_id="role", secret_id="secret")["client_token"]
    return joined(token[:4], b64url(decoded(token[4:])))


SEEDS |= {
    "POST sys/generate-root/update": lambda server: _second_share(server, "generate-root", "attempt"),
    "POST sys/rekey/update": lambda server: _second_share(server, "rekey", "init", secret_shares=1, secret_threshold=1),
    "POST sys/links/status": lambda server: Seed({"token": _wrapping_token(server)}, 200),
    "POST sys/wrapping/lookup": lambda server: Seed({"token": _wrapping_token(server)}, 400),
    "GET auth/token/lookup-self batch": _token_seed(_batch_token, 200),
    "GET auth/token/lookup-self migrated": _token_seed(
        lambda _: joined("hvs.", b64url(_protobuf(3, _protobuf(1, "hvs." + "a" * 90)))), 403
    ),
    "GET auth/token/lookup-self jwt": _token_seed(_wrapping_token, 403),
}  # fmt: skip
fixed("POST sys/decode-token", 200, encoded_token=b64(b"\x01" * 30), otp="a" * 30)
fixed("POST sys/storage/raft/bootstrap/challenge", 200, server_id="new")
fixed("GET sys/health", 200, standbyok="true", activecode=Encoded("200", str, [b"9" * 5000]), sealedcode="503")
fixed("GET sys/internal/ui/mounts/{path}", 403, path="pki")


@seed("GET sys/internal/ui/mounts headers")
def _(server):
    return Seed({"help": "false"}, headers={
        "X-Vault-Namespace": "root", "X-Vault-Wrap-TTL": "0s", "X-Vault-Wrap-Format": "jwt",
        "X-Vault-Inconsistent": "fail", "Accept-Encoding": "gzip;q=0.5",
        "X-Vault-Index": b64(as_json({"cluster": "other", "value": 1})), "X-Vault-Policy-Override": "false",
        "X-Forwarded-For": "192.0.2.1, [2001:db8::1]:80", "Origin": "https://a.example",
        "traceparent": f"00-{'1' * 32}-{'1' * 16}-01", "X-Correlation-Id": "a", "User-Agent": "a/1",
    })  # fmt: skip
