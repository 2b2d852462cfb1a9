"""Checks the revocation status of certificates with OCSP (RFC 6960)."""

import math
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from contextlib import suppress

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.x509 import ocsp
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID

from ...common.clock import Clock
from ...common.errors import InvalidRequest
from ...framework.clients.http_client import HttpClient, TransportError
from ...framework.clients.retries import ApiRetries
from .certs import Entry

_CLOCK_SKEW_SECONDS = 60.0


class OcspChecker:
    """An OCSP client that caches valid responses."""

    def __init__(self, client: HttpClient, clock: Clock) -> None:
        self._client, self._clock = client, clock
        self._cache: OrderedDict[tuple[object, ...], tuple[float, bool]] = OrderedDict()

    async def check(
        self, certificate: x509.Certificate, issuer: x509.Certificate, entry: Entry, cache_size: int
    ) -> None:
        """Raise InvalidRequest if the certificate is revoked, or if no server responds and ``ocsp_fail_open`` is off.

        ``cache_size`` is the maximum number of cached responses.
        """
        now = self._clock.time()
        query_all = entry.ocsp_query_all_servers and (True, entry.ocsp_servers_override)
        trust = entry.ocsp_ca_certificates, entry.ocsp_this_update_max_age
        key = issuer.fingerprint(hashes.SHA256()), certificate.serial_number, trust, query_all
        valid_until, revoked = self._cache.get(key, (0.0, False))
        if valid_until <= now:
            results = []
            for url in _responder_urls(certificate, entry):
                if (result := await self._query(url, certificate, issuer, entry)) is not None:
                    results.append(result)
                    if not entry.ocsp_query_all_servers:
                        break
            if results:
                valid_until, revoked = min(value for value, _ in results), any(value for _, value in results)
                self._cache[key] = valid_until, revoked
                while len(self._cache) > max(cache_size, 1):
                    self._cache.popitem(last=False)
            elif not (revoked or entry.ocsp_fail_open):
                raise InvalidRequest("no OCSP server returned the revocation status of the certificate")
        if revoked:
            raise InvalidRequest("the certificate was revoked")

    async def _query(
        self, url: str, certificate: x509.Certificate, issuer: x509.Certificate, entry: Entry
    ) -> tuple[float, bool] | None:
        """Query one OCSP server. Return the time until which the result may be cached, and whether it is "revoked".

        Return None if there is no valid response.
        """
        # names the issuer, as all servers know it
        request = _build_request(certificate, issuer, hashes.SHA1())  # noqa: S303
        body = request.public_bytes(serialization.Encoding.DER)
        try:
            response = await self._client.request(
                "POST", url, headers={"Content-Type": "application/ocsp-request"}, body=body,
                retries=lambda seconds: ApiRetries(seconds, most=entry.ocsp_retries, first=0.05),
            )  # fmt: skip
            ocsp_response = ocsp.load_der_ocsp_response(response.body)
            if ocsp_response.response_status is not ocsp.OCSPResponseStatus.SUCCESSFUL:
                return None
            _verify_signature(ocsp_response, issuer, entry.signers, self._clock.time())
            single = next(
                (item for item in ocsp_response.responses if _matches_certificate(item, certificate, issuer)), None
            )
        except TransportError, ValueError, InvalidSignature, UnsupportedAlgorithm, x509.ExtensionNotFound:
            return None
        if single is None or single.certificate_status is ocsp.OCSPCertStatus.UNKNOWN:
            return None
        now, this_update = self._clock.time(), single.this_update_utc.timestamp()
        valid_until = math.inf if single.next_update_utc is None else single.next_update_utc.timestamp()
        if entry.ocsp_this_update_max_age:
            valid_until = min(valid_until, this_update + entry.ocsp_this_update_max_age)
        # A revocation does not expire. If it counted as no response, ocsp_fail_open would admit the certificate.
        is_revoked = single.certificate_status is ocsp.OCSPCertStatus.REVOKED
        if not is_revoked and (valid_until <= now or this_update > now + _CLOCK_SKEW_SECONDS):
            return None
        # Without nextUpdate, newer information is always available (RFC 6960 section 4.2.2.1), so do not cache it.
        if single.next_update_utc is None:
            valid_until = now
        return valid_until, is_revoked


def _build_request(
    certificate: x509.Certificate, issuer: x509.Certificate, algorithm: hashes.HashAlgorithm
) -> ocsp.OCSPRequest:
    return ocsp.OCSPRequestBuilder().add_certificate(certificate, issuer, algorithm).build()


def _matches_certificate(
    single: ocsp.OCSPSingleResponse, certificate: x509.Certificate, issuer: x509.Certificate
) -> bool:
    """Return whether a SingleResponse is about the certificate. An OCSP response can cover several."""
    if single.serial_number != certificate.serial_number:
        return False
    request = _build_request(certificate, issuer, single.hash_algorithm)
    return (single.issuer_key_hash, single.issuer_name_hash) == (request.issuer_key_hash, request.issuer_name_hash)


def _responder_urls(certificate: x509.Certificate, entry: Entry) -> Iterator[str]:
    """Yield the OCSP URLs to query: the entry's overrides, or else those in the certificate's AIA extension."""
    if entry.ocsp_servers_override:
        yield from entry.ocsp_servers_override
        return
    try:
        access = certificate.extensions.get_extension_for_class(x509.AuthorityInformationAccess).value
    except x509.ExtensionNotFound:
        return
    for description in access:
        if description.access_method == AuthorityInformationAccessOID.OCSP:
            yield str(description.access_location.value)


def _verify_signature(
    response: ocsp.OCSPResponse, issuer: x509.Certificate, signers: Sequence[x509.Certificate], now: float
) -> None:
    """Raise InvalidSignature unless the OCSP response has a trusted signature.

    The signer must be the issuer, one of ``signers``, or a responder that the issuer has delegated to and whose
    certificate is valid at ``now`` (RFC 6960 section 4.2.2.2).
    """
    trusted, algorithm = (issuer, *signers), response.signature_hash_algorithm
    for signer in (*trusted, *response.certificates):
        with suppress(InvalidSignature, ValueError, TypeError, x509.ExtensionNotFound):
            if signer not in trusted:  # The response may include unrelated certificates.
                signer.verify_directly_issued_by(issuer)
                usage = signer.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
                not_before, not_after = signer.not_valid_before_utc.timestamp(), signer.not_valid_after_utc.timestamp()
                if (
                    ExtendedKeyUsageOID.OCSP_SIGNING not in usage
                    or not not_before - _CLOCK_SKEW_SECONDS <= now <= not_after
                ):
                    continue
            key = signer.public_key()
            if isinstance(key, ed25519.Ed25519PublicKey):
                key.verify(response.signature, response.tbs_response_bytes)
                return
            if isinstance(key, rsa.RSAPublicKey) and algorithm is not None:
                key.verify(response.signature, response.tbs_response_bytes, padding.PKCS1v15(), algorithm)
                return
            if isinstance(key, ec.EllipticCurvePublicKey) and algorithm is not None:
                key.verify(response.signature, response.tbs_response_bytes, ec.ECDSA(algorithm))
                return
    raise InvalidSignature
