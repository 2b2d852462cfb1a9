"""A small ACME client that works over any transport and can also send invalid requests."""

import base64
import hashlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import orjson
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import NameOID
from jwt.algorithms import get_default_algorithms


@dataclass(frozen=True)
class AcmeResponse:
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return orjson.loads(self.body)

    @property
    def problem(self) -> str:
        """The ACME error type of this response, without its URN prefix."""
        assert self.headers["Content-Type"] == "application/problem+json"
        assert self.json["status"] == self.status
        return str(self.json["type"]).removeprefix("urn:ietf:params:acme:error:")


Transport = Callable[[str, str, bytes], Awaitable[AcmeResponse]]
"""A function that takes a method, a URL and a body, and returns the response."""


def b64(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def new_key(kind: str = "ES256") -> Any:
    if kind == "EdDSA":
        return ed25519.Ed25519PrivateKey.generate()
    if kind[0] in "RP":
        return rsa.generate_private_key(65537, 2048)
    return ec.generate_private_key({"ES256": ec.SECP256R1, "ES384": ec.SECP384R1, "ES512": ec.SECP521R1}[kind]())


@dataclass
class Client:
    transport: Transport
    directory_url: str
    alg: str = "ES256"
    key: Any = None
    kid: str = ""
    nonce: str = ""
    directory: dict[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.key = self.key or new_key(self.alg)

    @property
    def jwk(self) -> dict[str, str]:
        jwk = get_default_algorithms()[self.alg].to_jwk(self.key.public_key(), as_dict=True)
        return {name: value for name, value in jwk.items() if name != "key_ops"}

    @property
    def thumbprint(self) -> str:
        return b64(hashlib.sha256(orjson.dumps(self.jwk, option=orjson.OPT_SORT_KEYS)).digest())

    def sign(self, protected: dict[str, Any], payload: Any) -> dict[str, str]:
        """Return a flattened JWS. A ``payload`` of None makes it a POST-as-GET."""
        head, text = b64(orjson.dumps(protected)), b"" if payload is None else orjson.dumps(payload)
        algorithm = get_default_algorithms()[self.alg]
        signature = algorithm.sign(f"{head}.{b64(text)}".encode(), self.key)
        return {"protected": head, "payload": b64(text), "signature": b64(signature)}

    async def ask(self, method: str, url: str, body: bytes = b"") -> AcmeResponse:
        """Send a request, and keep the nonce of the response."""
        response = await self.transport(method, url, body)
        self.nonce = response.headers.get("Replay-Nonce", "")
        assert self.nonce, "every response has a nonce"
        return response

    async def start(self) -> Client:
        self.directory = (await self.ask("GET", self.directory_url)).json
        return self

    async def post(self, url: str, payload: Any = None, /, **protected: Any) -> AcmeResponse:
        """Sign and send a request, as the account if one is registered.

        ``protected`` adds or replaces protected headers, and a value of None removes one.
        """
        key_header = {"kid": self.kid} if self.kid else {"jwk": self.jwk}
        head = {"alg": self.alg, "nonce": self.nonce, "url": url, **key_header, **protected}
        message = self.sign({name: value for name, value in head.items() if value is not None}, payload)
        return await self.ask("POST", url, orjson.dumps(message))

    async def register(self, **fields: Any) -> AcmeResponse:
        self.kid = ""
        response = await self.post(self.directory["newAccount"], {"termsOfServiceAgreed": True, **fields})
        self.kid = response.headers.get("Location", "")
        return response

    async def order(self, *names: str, **fields: Any) -> AcmeResponse:
        kinds = ("ip" if name.replace(".", "").isdigit() or ":" in name else "dns" for name in names)
        identifiers = [{"type": kind, "value": name} for kind, name in zip(kinds, names, strict=True)]
        return await self.post(self.directory["newOrder"], {"identifiers": identifiers, **fields})


def csr(*names: str, key: Any = None, common_name: str = "", extensions: tuple[x509.ExtensionType, ...] = ()) -> str:
    """Return a CSR for ``names``, encoded as the finalize endpoint expects it."""
    subject = [x509.NameAttribute(NameOID.COMMON_NAME, common_name)] if common_name else []
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name(subject))
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), False)
    for extension in extensions:
        builder = builder.add_extension(extension, False)
    request = builder.sign(key or new_key(), hashes.SHA256())
    return b64(request.public_bytes(serialization.Encoding.DER))
