"""Checks with OCSP servers whether a certificate was revoked (RFC 6960)."""

from __future__ import annotations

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

from ...framework.clock import Clock
from ...framework.errors import InvalidRequest
from ...framework.http_client import HttpClient, TransportError
from ...framework.retries import ApiRetries
from .certs import Entry

_SKEW = 60.0  # seconds by which clocks may differ


class Revocations:
    """A client of OCSP servers with a cache of valid answers."""

    def __init__(self, client: HttpClient, clock: Clock) -> None:
        self._client, self._clock = client, clock
        self._known: OrderedDict[tuple[object, ...], tuple[float, bool]] = OrderedDict()

    async def check(self, certificate: x509.Certificate, issuer: x509.Certificate, entry: Entry, limit: int) -> None:
        """Raise InvalidRequest if the certificate was revoked, or if no server answers and ``entry`` does not allow
        that. ``limit``: maximum number of cached answers."""
        now = self._clock.time()
        every = entry.ocsp_query_all_servers and (True, entry.ocsp_servers_override)
        trust = entry.ocsp_ca_certificates, entry.ocsp_this_update_max_age
        key = issuer.fingerprint(hashes.SHA256()), certificate.serial_number, trust, every
        ends, revoked = self._known.get(key, (0.0, False))
        if ends <= now:
            found = []
            for url in _servers(certificate, entry):
                if (answer := await self._ask(url, certificate, issuer, entry)) is not None:
                    found.append(answer)
                    if not entry.ocsp_query_all_servers:
                        break
            if not found:
                if entry.ocsp_fail_open:
                    return
                raise InvalidRequest("no OCSP server says whether the certificate was revoked")
            ends, revoked = min(each for each, _ in found), any(each for _, each in found)
            self._known[key] = ends, revoked
            while len(self._known) > max(limit, 1):
                self._known.popitem(last=False)
        if revoked:
            raise InvalidRequest("the certificate was revoked")

    async def _ask(
        self, url: str, certificate: x509.Certificate, issuer: x509.Certificate, entry: Entry
    ) -> tuple[float, bool] | None:
        """Return until when the answer can be used again, and whether the certificate was revoked. None if there is no
        valid answer."""
        request = _request(certificate, issuer, hashes.SHA1())  # noqa: S303  # names the issuer, as all servers know it
        body = request.public_bytes(serialization.Encoding.DER)
        try:
            response = await self._client.request(
                "POST", url, headers={"Content-Type": "application/ocsp-request"}, body=body,
                retries=lambda seconds: ApiRetries(seconds, most=entry.ocsp_retries, first=0.05),
            )  # fmt: skip
            answer = ocsp.load_der_ocsp_response(response.body)
            if answer.response_status is not ocsp.OCSPResponseStatus.SUCCESSFUL:
                return None
            _verify(answer, issuer, entry.signers, self._clock.time())
            found = next((each for each in answer.responses if _is_about(each, certificate, issuer)), None)
        except (TransportError, ValueError, InvalidSignature, UnsupportedAlgorithm, x509.ExtensionNotFound):
            return None
        if found is None or found.certificate_status is ocsp.OCSPCertStatus.UNKNOWN:
            return None
        now, begins = self._clock.time(), found.this_update_utc.timestamp()
        ends = math.inf if found.next_update_utc is None else found.next_update_utc.timestamp()
        if entry.ocsp_this_update_max_age:
            ends = min(ends, begins + entry.ocsp_this_update_max_age)
        if ends <= now or begins > now + _SKEW:
            return None
        if found.next_update_utc is None:  # there is always a newer one (RFC 6960 section 4.2.2.1)
            ends = now
        return ends, found.certificate_status is ocsp.OCSPCertStatus.REVOKED


def _request(
    certificate: x509.Certificate, issuer: x509.Certificate, algorithm: hashes.HashAlgorithm
) -> ocsp.OCSPRequest:
    return ocsp.OCSPRequestBuilder().add_certificate(certificate, issuer, algorithm).build()


def _is_about(answer: ocsp.OCSPSingleResponse, certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Return whether this part of an answer is about the certificate. An answer can be about several."""
    if answer.serial_number != certificate.serial_number:
        return False
    asked = _request(certificate, issuer, answer.hash_algorithm)
    return (answer.issuer_key_hash, answer.issuer_name_hash) == (asked.issuer_key_hash, asked.issuer_name_hash)


def _servers(certificate: x509.Certificate, entry: Entry) -> Iterator[str]:
    if entry.ocsp_servers_override:
        yield from entry.ocsp_servers_override
        return
    try:
        access = certificate.extensions.get_extension_for_class(x509.AuthorityInformationAccess).value
    except x509.ExtensionNotFound:
        return
    for each in access:
        if each.access_method == AuthorityInformationAccessOID.OCSP:
            yield str(each.access_location.value)


def _verify(
    answer: ocsp.OCSPResponse, issuer: x509.Certificate, signers: Sequence[x509.Certificate], now: float
) -> None:
    """Raise InvalidSignature unless the answer is signed by the issuer, by one of ``signers``, or by a certificate that
    the issuer has authorized for this and that is valid ``now`` (RFC 6960 section 4.2.2.2)."""
    trusted, algorithm = (issuer, *signers), answer.signature_hash_algorithm
    for signer in (*trusted, *answer.certificates):
        with suppress(InvalidSignature, ValueError, TypeError, x509.ExtensionNotFound):
            if signer not in trusted:  # the answer can also contain certificates of others
                signer.verify_directly_issued_by(issuer)
                usage = signer.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
                begins, expires = signer.not_valid_before_utc.timestamp(), signer.not_valid_after_utc.timestamp()
                if ExtendedKeyUsageOID.OCSP_SIGNING not in usage or not begins - _SKEW <= now <= expires:
                    continue
            key = signer.public_key()
            if isinstance(key, ed25519.Ed25519PublicKey):
                key.verify(answer.signature, answer.tbs_response_bytes)
                return
            if isinstance(key, rsa.RSAPublicKey) and algorithm is not None:
                key.verify(answer.signature, answer.tbs_response_bytes, padding.PKCS1v15(), algorithm)
                return
            if isinstance(key, ec.EllipticCurvePublicKey) and algorithm is not None:
                key.verify(answer.signature, answer.tbs_response_bytes, ec.ECDSA(algorithm))
                return
    raise InvalidSignature
