"""A client that checks certificates with CRLs and OCSP, and trusts only what the CA has signed."""

import base64

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp


def extension(signed, kind):
    return signed.extensions.get_extension_for_class(kind).value


def listed_serials(issuer: x509.Certificate, complete: bytes, delta: bytes | None = None) -> set[int]:
    """Verify a complete CRL and its delta CRL, both in DER, and return the serial numbers that they revoke."""
    crls = [x509.load_der_x509_crl(der) for der in (complete, delta) if der is not None]
    key_id = extension(issuer, x509.SubjectKeyIdentifier).digest
    for crl in crls:
        assert crl.is_signature_valid(issuer.public_key())
        assert (crl.issuer, extension(crl, x509.AuthorityKeyIdentifier).key_identifier) == (issuer.subject, key_id)
    for crl in crls[1:]:
        assert extension(crl, x509.DeltaCRLIndicator).crl_number == extension(crls[0], x509.CRLNumber).crl_number
    serials = [entry.serial_number for crl in crls for entry in crl]
    assert len(serials) == len(set(serials))
    return set(serials)


def ocsp_path(issuer: x509.Certificate, certificate: x509.Certificate) -> str:
    """Return the path of an OCSP request, relative to the mount."""
    digest = hashes.Hash(hashes.SHA1())
    digest.update(issuer.subject.public_bytes())
    key_hash = x509.SubjectKeyIdentifier.from_public_key(issuer.public_key()).digest
    builder = ocsp.OCSPRequestBuilder().add_certificate_by_hash(
        digest.finalize(), key_hash, certificate.serial_number, hashes.SHA1()
    )
    return "ocsp/" + base64.b64encode(builder.build().public_bytes(Encoding.DER)).decode()


def ocsp_says_revoked(issuer: x509.Certificate, der: bytes) -> bool:
    """Verify an OCSP response from a CA with an EC key, which must know the certificate."""
    response = ocsp.load_der_ocsp_response(der)
    algorithm = ec.ECDSA(response.signature_hash_algorithm)
    issuer.public_key().verify(response.signature, response.tbs_response_bytes, algorithm)
    assert response.certificate_status is not ocsp.OCSPCertStatus.UNKNOWN
    return response.certificate_status is ocsp.OCSPCertStatus.REVOKED
