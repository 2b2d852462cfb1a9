"""The form of a seed, and the signed documents that several seeds contain."""

import time
from base64 import urlsafe_b64decode
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from jwt.algorithms import ECAlgorithm

from .fuzzed_server import FuzzedServer
from .mutations import (
    DER_BOMBS,
    Encoded,
    as_bytes,
    as_json,
    b64,
    b64url,
    der,
    element,
    elements,
    joined,
    render,
)  # fmt: skip


@dataclass(frozen=True)
class Seed:
    """``status`` and ``text`` describe the response to the unchanged request, and prove that it reaches the parser."""

    data: Any
    status: int = 200
    text: str = ""
    headers: Mapping[str, Any] = field(default_factory=dict)
    captures: Mapping[str, Any] = field(default_factory=dict)  # the values for the placeholders in the path


def http_request(route: str, seed: Seed) -> Encoded:
    """Return the tree of a seed's request. Mutations of its framing are the subject of `connection_seeds`."""
    method, path = route.split()[:2]
    is_fields = isinstance(seed.data, dict)
    kind = "application/jose+json" if "/acme/" in path else "application/json"
    kind = "application/ocsp-request" if path == "pki/ocsp" else kind

    def encode(parts: dict[str, Any]) -> bytes:
        target = path.format(**{name: quote(as_bytes(parts[name]), safe="") for name in seed.captures})
        body = as_bytes(parts.get("body", ""))
        if query := [
            f"{name}={quote(as_bytes(parts[name]))}" for name in parts if method == "GET" and name in seed.data
        ]:
            target += "?" + "&".join(query)
        lines = [f"{method} /v1/{target} HTTP/1.1", "Host: localhost", "Connection: close", f"Content-Type: {kind}"]
        head = "\r\n".join([*lines, f"Content-Length: {len(body)}", ""]).encode()
        for name in seed.headers:
            head += name.encode() + b": " + as_bytes(parts[name]).translate(None, b"\r\n") + b"\r\n"
        return head + b"\r\n" + body

    content = seed.data if method == "GET" else {"body": as_json(seed.data, ()) if is_fields else seed.data}
    return Encoded({**seed.captures, **seed.headers, **content}, encode)


def decoded(text: str) -> bytes:
    return urlsafe_b64decode(text + "==")


def jws(key: Any, header: Any, payload: Any, *, compact: bool = True) -> Encoded:
    """Return a JWS that is signed after its parts have been mutated."""

    def sign(parts: Any) -> Any:
        texts = [as_bytes(part).decode("latin-1") for part in (parts if isinstance(parts, list) else [parts])[:3]]
        texts.append(render(b64url(ECAlgorithm(ECAlgorithm.SHA256).sign(".".join(texts).encode(), key))))
        return ".".join(texts) if compact else dict(zip(("protected", "payload", "signature"), texts, strict=False))

    return Encoded([b64url(as_json(header)), b64url(b"" if payload is None else as_json(payload))], sign)


def signed_der(document: bytes, key: Any) -> Encoded:
    """Return a certificate or CSR that is signed again after it has been mutated."""
    content, algorithm, _ = (element(*part) for part in elements(elements(document)[0][1]))

    def sign(value: Any) -> bytes:
        signature = key.sign(as_bytes(value), ec.ECDSA(hashes.SHA256()))
        return element(0x30, as_bytes(value) + algorithm + element(3, b"\0" + signature))

    # Names are parsed on first use, so a subject whose last value is a sequence passes the first parser.
    before, name, after = content.rpartition(bytes.fromhex("06035504030c"))
    unreadable_subject = before + name[:-1] + b"\x30" + after
    return der(der(content, bombs=(*DER_BOMBS, unreadable_subject)), encode=sign)


def certificate(server: FuzzedServer) -> Encoded:
    """Return a client certificate from the CA that the cert auth method trusts."""
    pem = (server.home / "server.crt").read_bytes()
    return signed_der(x509.load_pem_x509_certificate(pem).public_bytes(Encoding.DER), server.authority.key)


def pem(inner: Any) -> Encoded:
    return joined("-----BEGIN CERTIFICATE-----", b64(inner), "-----END CERTIFICATE-----\n", separator=b"\n")


def web_token(server: FuzzedServer, algorithm: str = "ES256") -> Encoded:
    now, account = int(time.time()), {"namespace": "shop", "serviceaccount": {"name": "web", "uid": "1"}}
    claims = {"iss": "a", "sub": "123456789012", "aud": ["vault/r"], "iat": now, "nbf": now, "exp": now + 600}
    header = {"alg": algorithm, "kid": "1", "typ": "JWT"}
    return jws(server.key, header, claims | {"groups": ["dev"], "kubernetes.io": account})
