"""An ACME client (RFC 8555), with the features that a server needs for its own certificate."""

import asyncio
import base64
import binascii
import hashlib
import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any

import orjson
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from jwt import get_algorithm_by_name

from ....common.backoff import Backoff
from ....framework.clients.http_client import DEFAULT_MAX_BODY_BYTES, HttpClient, TransportError, read_body
from ....framework.formats.base64text import encode_urlsafe
from ...config import ListenerConfig
from .challenges import ChallengeSolver
from .errors import AcmeError, AcmeUnreachable
from .pair import CertificatePair, CertificateRequest

_ALG = "ES256"
_REQUEST_TIMEOUT_SECONDS = 60.0  # timeout of a request
_POLL_TIMEOUT_SECONDS = 180.0  # for each order or authorization that is polled
_POLL_BACKOFF = Backoff(1.0, 10.0)
_MAX_POLL_INTERVAL_SECONDS = 30.0  # ZeroSSL sends a Retry-After of a day for what it completes in seconds
_IP_PROFILE = "shortlived"  # the only profile with which Let's Encrypt certifies IP addresses
_MAX_NONCE_ATTEMPTS = 3  # each with a new nonce


class AcmeClient:
    """An ACME client for one account at the listener's ACME server. ``http`` verifies that server's certificate."""

    def __init__(self, http: HttpClient, listener: ListenerConfig, key: ec.EllipticCurvePrivateKey) -> None:
        self._http, self._listener, self._key = http, listener, key
        jwk = get_algorithm_by_name(_ALG).to_jwk(key.public_key(), as_dict=True)
        self._jwk = {name: jwk[name] for name in ("crv", "kty", "x", "y")}
        self._directory: dict[str, Any] = {}
        self._nonce = ""
        self._account = ""
        self._retry_after = ""  # of the last response

    async def obtain(self, solver: ChallengeSolver) -> CertificatePair:
        """Order a certificate for the listener's names, solve the challenges and download it. Raises CaveauError on
        failure.
        """
        names = self._listener.tls_acme_domains
        try:
            self._directory = (await self._request("GET", self._listener.tls_acme_ca_directory))[1]
            await self._register()
            order_url, order = await self._post(self._directory["newOrder"], self._new_order(names))
            for url in order["authorizations"]:
                await self._authorize(url, solver)
            # Let's Encrypt rejects an IP address as the common name.
            request = await asyncio.to_thread(
                CertificateRequest, names, self._listener.tls_acme_ca_directory, has_common_name=not _is_ip(names[0])
            )
            csr = encode_urlsafe(request.csr.public_bytes(Encoding.DER))
            await self._post(order["finalize"], {"csr": csr})
            order = await self._poll(order_url, "processing")
            return request.to_pair((await self._post(order["certificate"]))[1])
        except (KeyError, TypeError, ValueError) as error:
            raise AcmeError(f"invalid response from the ACME server: {type(error).__name__} {error}") from None

    def _new_order(self, names: Sequence[str]) -> dict[str, Any]:
        order: dict[str, Any] = {"identifiers": [*map(_identifier, names)]}
        profiles = dict(self._directory.get("meta") or {}).get("profiles") or ()
        if _IP_PROFILE in profiles and any(map(_is_ip, names)):
            order["profile"] = _IP_PROFILE
        return order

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
            header = {"alg": "HS256", "kid": kid, "url": url}
            account["externalAccountBinding"] = _sign_jws(header, orjson.dumps(self._jwk), secret)
        self._account, _ = await self._post(url, account)

    async def _authorize(self, url: str, solver: ChallengeSolver) -> None:
        """Complete the authorization at ``url`` by solving one of its challenges, unless it is already valid."""
        _, authorization = await self._post(url)
        if authorization["status"] == "valid":
            return
        offered = {challenge["type"]: challenge for challenge in authorization["challenges"]}
        thumbprint = encode_urlsafe(hashlib.sha256(orjson.dumps(self._jwk)).digest())
        tokens = {kind: challenge.get("token", "") for kind, challenge in offered.items()}
        kind = await solver.provision(tokens, authorization["identifier"]["value"], thumbprint)
        await self._post(offered[kind]["url"], {})
        try:
            await self._poll(url, "pending")
        except AcmeError as error:
            solver.demote(kind)
            raise AcmeError(f"{kind}: {error}", error.retry_after) from None

    async def _poll(self, url: str, pending_status: str) -> dict[str, Any]:
        """Poll ``url`` while its status is ``pending_status``, and return the final resource.

        Raises AcmeError on a timeout, or if the final status is not ``valid``.
        """
        try:
            async with asyncio.timeout(_POLL_TIMEOUT_SECONDS):
                polls = 0
                while (resource := (await self._post(url))[1])["status"] == pending_status:
                    polls += 1
                    await asyncio.sleep(min(_POLL_BACKOFF.delay(polls, self._retry_after), _MAX_POLL_INTERVAL_SECONDS))
        except TimeoutError:
            raise AcmeError(
                f"timed out after {_POLL_TIMEOUT_SECONDS:.0f} seconds waiting for the ACME server"
            ) from None
        if resource["status"] != "valid":
            reasons = [item.get("error") for item in (resource, *resource.get("challenges", ()))]
            details = "; ".join(map(_problem_reason, filter(None, reasons)))
            raise AcmeError(details or f"the ACME server reports the status {resource['status']}")
        return dict(resource)

    async def _post(self, url: str, payload: Any = None) -> tuple[str, Any]:
        """Send a JWS-signed request, retrying on a bad nonce, and return the response's Location header and content.

        If ``payload`` is None, this is a POST-as-GET request.
        """
        raw = b"" if payload is None else orjson.dumps(payload)
        key_header = {"kid": self._account} if self._account else {"jwk": self._jwk}
        for attempt in range(_MAX_NONCE_ATTEMPTS):
            if not self._nonce:
                await self._request("HEAD", self._directory["newNonce"])
            header = {"alg": _ALG, "nonce": self._nonce, "url": url, **key_header}
            try:
                return await self._request("POST", url, orjson.dumps(_sign_jws(header, raw, self._key)))
            except _BadNonce:
                if attempt + 1 == _MAX_NONCE_ATTEMPTS:
                    raise
        raise AssertionError

    async def _request(self, method: str, url: str, body: bytes | None = None) -> tuple[str, Any]:
        """Send an HTTP request, keep its nonce, and return the response's Location header and content.

        Raises AcmeError for a transport error or a status of 300 or above.
        """
        self._nonce = ""
        headers = {"Content-Type": "application/jose+json"} if body else {}
        try:
            async with self._http.stream(
                method, url, headers=headers, body=body, timeout=_REQUEST_TIMEOUT_SECONDS
            ) as response:
                self._nonce = response.headers.get("Replay-Nonce", "")
                self._retry_after = response.headers.get("Retry-After", "")
                text = (await read_body(response, DEFAULT_MAX_BODY_BYTES)).decode()
        except TransportError as error:
            raise (AcmeError if self._directory else AcmeUnreachable)(f"{url}: {error}") from None
        content = orjson.loads(text) if response.content_type.endswith("json") and text else text
        if response.status >= 300:
            problem = {"type": f"status {response.status}", **(content if isinstance(content, dict) else {})}
            error_class = _BadNonce if str(problem.get("type")).endswith(":badNonce") else AcmeError
            raise error_class(f"{url}: {_problem_reason(problem)}", self._retry_after)
        return response.headers.get("Location", ""), content


class _BadNonce(AcmeError):
    """The server has rejected the nonce. The request can be repeated with another one."""


def _problem_reason(problem: Mapping[str, Any]) -> str:
    """Return the reason given in a problem document (RFC 7807)."""
    return str(problem.get("detail") or problem.get("type"))


def _sign_jws(header: dict[str, Any], payload: bytes, key: Any) -> dict[str, str]:
    """Create a flattened JWS (RFC 7515, section 7.2.2)."""
    protected, text = encode_urlsafe(orjson.dumps(header)), encode_urlsafe(payload)
    signature = get_algorithm_by_name(header["alg"]).sign(f"{protected}.{text}".encode(), key)
    return {"protected": protected, "payload": text, "signature": encode_urlsafe(signature)}


def _identifier(name: str) -> dict[str, str]:
    try:
        return {"type": "ip", "value": str(ipaddress.ip_address(name))}
    except ValueError:
        return {"type": "dns", "value": name}


def _is_ip(name: str) -> bool:
    return _identifier(name)["type"] == "ip"
