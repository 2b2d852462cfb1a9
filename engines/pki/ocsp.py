"""``ocsp``: the OCSP responder, which reports whether a certificate is revoked (RFC 6960).

Most clients send identical requests about the certificates in use, so signed responses are cached briefly.
"""

import base64
from typing import Annotated, Any

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import DuplicateExtension, ExtensionNotFound, OCSPNonce, ocsp

from ...common.records import record_class
from ...framework.engine import Context
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, Params
from ...framework.recent_cache import RecentCache
from ...framework.routes import read, update
from ...framework.storage import ReadView
from ...framework.wire import parse_duration
from .authorities import DEFAULT, Authorities, Issuer, format_serial
from .crl_builder import REASONS
from .crl_store import SETTINGS, CrlStore
from .der import utc_datetime
from .keypairs import PrivateKey
from .lenient_der import strict_copy
from .signature_algorithms import named_algorithm, run_signing
from .store import AUTHORITIES, REVOKED, storage_name

_CONTENT_TYPE = "application/ocsp-response"
_MAX_REQUEST_BYTES = 2048
"""Maximum size of a request in bytes. A request with a nonce has about a hundred."""
_CACHE_SIZE, _CACHE_TTL_SECONDS = 4096, 300
_ERRORS = {
    ocsp.OCSPResponseStatus.MALFORMED_REQUEST: 400, ocsp.OCSPResponseStatus.UNAUTHORIZED: 401,
    ocsp.OCSPResponseStatus.INTERNAL_ERROR: 500,
}  # fmt: skip


class Encoded(Params):
    req: Annotated[str, Field("OCSP request in DER, encoded in base64 (RFC 6960, appendix A.1).", path=True)] = ""


@record_class(frozen=True, slots=True)
class _CachedResponse:
    """A cached response, the stored values that it depends on, and when it expires (seconds since the epoch)."""

    body: bytes
    serial: str
    dependencies: tuple[bytes | None, ...]
    expires_at: float


class OcspRoutes(CrlStore):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._response_cache: RecentCache[bytes, _CachedResponse] = RecentCache(_CACHE_SIZE, _CACHE_TTL_SECONDS)

    @update("ocsp", auth=False, writes=False)
    async def ask(self, req: Request, p: NoParams) -> Response:
        """Check by OCSP whether a certificate is revoked. No token is needed."""
        return await self._respond(req.storage, req.body)

    @read("ocsp/{req:path}", auth=False)
    async def ask_by_get(self, req: Request, p: Encoded) -> Response:
        """Check by OCSP whether a certificate is revoked. No token is needed."""
        try:
            # Clients add a slash even if the URL in the certificate ends in one.
            body = base64.b64decode(p.req.lstrip("/").replace(" ", "+"), validate=True)
        except ValueError:
            body = b""
        return await self._respond(req.storage, body)

    async def _respond(self, storage: ReadView, body: bytes) -> Response:
        """Return the signed response to a DER OCSP request, from the cache if its dependencies are unchanged."""
        cached = self._response_cache.get(body)
        if (
            cached is not None
            and 0 < cached.expires_at - self.clock.time() <= _CACHE_TTL_SECONDS
            and cached.dependencies == await self._read_dependencies(storage, cached.serial)
        ):
            return Response(body=cached.body, content_type=_CONTENT_TYPE)
        if len(body) > _MAX_REQUEST_BYTES:
            return _error_response(ocsp.OCSPResponseStatus.MALFORMED_REQUEST)
        try:
            request = ocsp.load_der_ocsp_request(body)
            algorithm = request.hash_algorithm
            nonce = _nonce(request)
        except ValueError, UnsupportedAlgorithm, NotImplementedError, DuplicateExtension:
            return _error_response(ocsp.OCSPResponseStatus.MALFORMED_REQUEST)
        hash_sizes = {len(request.issuer_name_hash), len(request.issuer_key_hash)}
        if request.serial_number < 0 or hash_sizes != {algorithm.digest_size}:
            return _error_response(ocsp.OCSPResponseStatus.MALFORMED_REQUEST)
        settings = await self.crl_settings(storage)
        if settings["ocsp_disable"]:
            return _error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)
        authorities = await self.authorities(storage)
        subject = next(
            (issuer for issuer in authorities.issuers.values() if _matches_request(issuer, request, algorithm)), None
        )
        signer = _find_ocsp_signer(authorities, subject)
        if signer is None:
            return _error_response(ocsp.OCSPResponseStatus.UNAUTHORIZED)
        serial = storage_name(format_serial(request.serial_number))
        dependencies = await self._read_dependencies(storage, serial)
        now, ttl = self.clock.time(), parse_duration(settings["ocsp_expiry"])
        revocation = await self.revocation_by(storage, authorities, subject, serial) if subject else None
        builder = ocsp.OCSPResponseBuilder().add_response_by_hash(
            issuer_name_hash=request.issuer_name_hash,
            issuer_key_hash=request.issuer_key_hash,
            serial_number=request.serial_number,
            algorithm=algorithm,
            cert_status=ocsp.OCSPCertStatus.UNKNOWN if subject is None
            else ocsp.OCSPCertStatus.REVOKED if revocation
            else ocsp.OCSPCertStatus.GOOD,
            this_update=utc_datetime(now),
            next_update=utc_datetime(now + ttl) if ttl else None,
            revocation_time=utc_datetime(revocation.time) if revocation else None,
            revocation_reason=REASONS.get(revocation.reason) if revocation else None,
        ).responder_id(ocsp.OCSPResponderEncoding.HASH, strict_copy(signer.certificate))  # fmt: skip
        if nonce is not None:
            builder = builder.add_extension(nonce, False)
        key = await self.private_key(authorities.keys[signer.key_id])
        signed = await _sign_response(builder, key, signer.revocation_signature_algorithm)
        if nonce is None and ttl:
            expires_at = now + min(_CACHE_TTL_SECONDS, ttl / 2)
            self._response_cache.put(body, _CachedResponse(signed, serial, dependencies, expires_at))
        return Response(body=signed, content_type=_CONTENT_TYPE)

    async def _read_dependencies(self, storage: ReadView, serial: str) -> tuple[bytes | None, ...]:
        """Return the stored values that a response depends on. ``serial`` is in the form of ``storage_name``."""
        return await storage.get(REVOKED + serial), await storage.get(AUTHORITIES), await storage.get(SETTINGS)


def _matches_request(issuer: Issuer, request: ocsp.OCSPRequest, algorithm: hashes.HashAlgorithm) -> bool:
    """Return whether ``request`` names ``issuer``, by the hashes of its name and key."""
    return issuer.ocsp_hashes(algorithm) == (request.issuer_name_hash, request.issuer_key_hash)


def _find_ocsp_signer(authorities: Authorities, subject: Issuer | None) -> Issuer | None:
    """Return an issuer that may sign responses about certificates of ``subject``, or None. For certificates of unknown
    issuers, ``subject`` is None and the default issuer signs."""
    if subject is None:
        candidates = [default] if (default := authorities.issuer(DEFAULT)) else []
    else:
        candidates = [subject, *authorities.issuers_of_ca(subject)]
    signers = (issuer for issuer in candidates if "ocsp-signing" in issuer.usage and issuer.key_id in authorities.keys)
    return next(signers, None)


def _nonce(request: ocsp.OCSPRequest) -> OCSPNonce | None:
    """Return the nonce of a request. The response repeats it, to prove that it is not an old one (RFC 9654)."""
    try:
        nonce = request.extensions.get_extension_for_class(OCSPNonce).value
    except ExtensionNotFound, ValueError:
        return None
    return nonce if 1 <= len(nonce.nonce) <= 128 else None


async def _sign_response(builder: Any, key: PrivateKey, name: str) -> bytes:
    """Sign an OCSP response with the hash of the signature algorithm ``name``, and return it in DER."""
    algorithm = named_algorithm(key, name)
    response = await run_signing(key, builder.sign, key, algorithm.hash)  # the library has no PSS for OCSP responses
    raw: bytes = response.public_bytes(Encoding.DER)
    return raw


def _error_response(status: ocsp.OCSPResponseStatus) -> Response:
    """Return an unsigned, DER-encoded OCSP error response for ``status``, with the matching HTTP status code."""
    body = ocsp.OCSPResponseBuilder.build_unsuccessful(status).public_bytes(Encoding.DER)
    return Response(status=_ERRORS[status], body=body, content_type=_CONTENT_TYPE)
