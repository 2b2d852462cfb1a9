"""An ACME client (RFC 8555), with the features that a server needs for its own certificate."""

from __future__ import annotations

import asyncio
import base64
import binascii
import hashlib
import ipaddress
from collections.abc import Mapping
from typing import Any

import orjson
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from jwt import get_algorithm_by_name

from ...framework.base64text import for_url
from ...framework.errors import CaveauError
from ...framework.http_client import DEFAULT_MAX_BODY_BYTES, HttpClient, TransportError, read_body
from ..config import ListenerConfig
from .challenges import Challenges
from .pair import Pair, Request

_ALG = "ES256"
_SECONDS = 60.0  # timeout of a request
_PATIENCE = 180.0  # seconds to wait for each step of the ACME server
_PAUSE = 1.0
_ATTEMPTS = 3  # each with a new nonce


class AcmeError(CaveauError):
    """The ACME server refuses the request, or does not answer."""


class Client:
    """An account at the listener's ACME server. ``http`` verifies the server's certificate."""

    def __init__(self, http: HttpClient, listener: ListenerConfig, key: ec.EllipticCurvePrivateKey) -> None:
        self._http, self._listener, self._key = http, listener, key
        jwk = get_algorithm_by_name(_ALG).to_jwk(key.public_key(), as_dict=True)
        self._jwk = {name: jwk[name] for name in ("crv", "kty", "x", "y")}
        self._directory: dict[str, Any] = {}
        self._nonce = ""
        self._account = ""

    async def obtain(self, prover: Challenges) -> Pair:
        """Get a certificate for the names of the listener. Raises CaveauError."""
        names = self._listener.tls_acme_domains
        try:
            self._directory = (await self._request("GET", self._listener.tls_acme_ca_directory))[1]
            await self._register()
            where, order = await self._post(self._directory["newOrder"], {"identifiers": [*map(_identifier, names)]})
            for url in order["authorizations"]:
                await self._prove(url, prover)
            request = await asyncio.to_thread(Request, names, self._listener.tls_acme_ca_directory)
            csr = for_url(request.csr.public_bytes(Encoding.DER))
            await self._post(order["finalize"], {"csr": csr})
            order = await self._wait(where, "processing")
            return request.answered((await self._post(order["certificate"]))[1])
        except (KeyError, TypeError, ValueError) as error:
            raise AcmeError(f"the ACME server has sent an invalid answer: {type(error).__name__} {error}") from None

    async def _register(self) -> None:
        """Find or create the account for the key."""
        email, kid = self._listener.tls_acme_email, self._listener.tls_acme_eab_key_id
        account: dict[str, Any] = {"termsOfServiceAgreed": True, "contact": [f"mailto:{email}"] if email else []}
        url = self._directory["newAccount"]
        if kid:
            try:
                secret = base64.urlsafe_b64decode(self._listener.tls_acme_eab_mac_key + "==")
            except binascii.Error:
                raise AcmeError("tls_acme_eab_mac_key is not URL-safe base64") from None
            head = {"alg": "HS256", "kid": kid, "url": url}
            account["externalAccountBinding"] = _signed(head, orjson.dumps(self._jwk), secret)
        self._account, _ = await self._post(url, account)

    async def _prove(self, url: str, prover: Challenges) -> None:
        """Prove that one name belongs to this server."""
        _, authorization = await self._post(url)
        if authorization["status"] == "valid":
            return
        offered = {each["type"]: each for each in authorization["challenges"]}
        thumbprint = for_url(hashlib.sha256(orjson.dumps(self._jwk)).digest())
        tokens = {kind: each.get("token", "") for kind, each in offered.items()}
        kind = await prover.show(tokens, authorization["identifier"]["value"], thumbprint)
        await self._post(offered[kind]["url"], {})
        await self._wait(url, "pending")

    async def _wait(self, url: str, meanwhile: str) -> dict[str, Any]:
        """Poll ``url`` while its status is ``meanwhile``. Raises AcmeError if the final status is not valid."""
        try:
            async with asyncio.timeout(_PATIENCE):
                while (found := (await self._post(url))[1])["status"] == meanwhile:  # noqa: ASYNC110 - it is elsewhere
                    await asyncio.sleep(_PAUSE)
        except TimeoutError:
            raise AcmeError(f"the ACME server has not finished within {_PATIENCE:.0f} seconds") from None
        if found["status"] != "valid":
            reasons = [each.get("error") for each in (found, *found.get("challenges", ()))]
            said = "; ".join(map(_reason, filter(None, reasons)))
            raise AcmeError(said or f"the ACME server reports the status {found['status']}")
        return dict(found)

    async def _post(self, url: str, payload: Any = None) -> tuple[str, Any]:
        """Send a signed request, and return the location and content of the answer. With ``payload`` None, it only
        reads."""
        raw = b"" if payload is None else orjson.dumps(payload)
        who = {"kid": self._account} if self._account else {"jwk": self._jwk}
        for attempt in range(_ATTEMPTS):
            if not self._nonce:
                await self._request("HEAD", self._directory["newNonce"])
            head = {"alg": _ALG, "nonce": self._nonce, "url": url, **who}
            try:
                return await self._request("POST", url, orjson.dumps(_signed(head, raw, self._key)))
            except _BadNonce:
                if attempt + 1 == _ATTEMPTS:
                    raise
        raise AssertionError

    async def _request(self, method: str, url: str, body: bytes | None = None) -> tuple[str, Any]:
        """Send a request, and return the location and content of the answer. Raises AcmeError."""
        self._nonce = ""
        headers = {"Content-Type": "application/jose+json"} if body else {}
        try:
            async with self._http.stream(method, url, headers=headers, body=body, timeout=_SECONDS) as answer:
                self._nonce = answer.headers.get("Replay-Nonce", "")
                text = (await read_body(answer, DEFAULT_MAX_BODY_BYTES)).decode()
        except TransportError as error:
            raise AcmeError(f"{url}: {error}") from None
        content = orjson.loads(text) if answer.content_type.endswith("json") and text else text
        if answer.status >= 300:
            problem = {"type": f"status {answer.status}", **(content if isinstance(content, dict) else {})}
            kind = _BadNonce if str(problem.get("type")).endswith(":badNonce") else AcmeError
            raise kind(f"{url}: {_reason(problem)}")
        return answer.headers.get("Location", ""), content


class _BadNonce(AcmeError):
    """The server has rejected the nonce. The request can be repeated with another one."""


def _reason(problem: Mapping[str, Any]) -> str:
    """The reason in a problem document (RFC 7807)."""
    return str(problem.get("detail") or problem.get("type"))


def _signed(head: dict[str, Any], payload: bytes, key: Any) -> dict[str, str]:
    """Create a flattened JWS (RFC 7515, section 7.2.2)."""
    protected, text = for_url(orjson.dumps(head)), for_url(payload)
    signature = get_algorithm_by_name(head["alg"]).sign(f"{protected}.{text}".encode(), key)
    return {"protected": protected, "payload": text, "signature": for_url(signature)}


def _identifier(name: str) -> dict[str, str]:
    try:
        return {"type": "ip", "value": str(ipaddress.ip_address(name))}
    except ValueError:
        return {"type": "dns", "value": name}
