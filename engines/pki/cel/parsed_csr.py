"""Converts a CSR to the ``parsed_csr`` variable of CEL programs, with OpenBao's field names."""

from typing import Any

from cryptography import x509
from cryptography.x509.oid import NameOID, SignatureAlgorithmOID

from ..authorities import spki
from ..csr_parser import SigningRequest
from ..keypairs import key_type_and_bits

_SUBJECT = {
    "Country": NameOID.COUNTRY_NAME, "Organization": NameOID.ORGANIZATION_NAME,
    "OrganizationalUnit": NameOID.ORGANIZATIONAL_UNIT_NAME, "Locality": NameOID.LOCALITY_NAME,
    "Province": NameOID.STATE_OR_PROVINCE_NAME, "StreetAddress": NameOID.STREET_ADDRESS,
    "PostalCode": NameOID.POSTAL_CODE,
}  # fmt: skip
_KEY_ALGORITHM_NAMES = {"rsa": "RSA", "ec": "ECDSA", "ed25519": "Ed25519", "mldsa": "ML-DSA"}


def describe_csr(request: SigningRequest) -> dict[str, Any]:
    """Return the ``parsed_csr`` value for a CSR. Raises InvalidRequest if the CSR is malformed."""

    def sans_of_type(kind: Any) -> list[Any]:
        return names.value.get_values_for_type(kind) if names else []

    csr, names = request.envelope, request.alternative_names
    subject: dict[str, Any] = {field: _attribute_values(request.name, oid) for field, oid in _SUBJECT.items()}
    subject["CommonName"] = (_attribute_values(request.name, NameOID.COMMON_NAME) or [""])[-1]
    subject["SerialNumber"] = (_attribute_values(request.name, NameOID.SERIAL_NUMBER) or [""])[-1]
    return {
        "DNSNames": sans_of_type(x509.DNSName),
        "EmailAddresses": sans_of_type(x509.RFC822Name),
        "Extensions": {extension.oid.dotted_string: extension.value.public_bytes() for extension in request.extensions},
        "IPAddresses": [str(address) for address in sans_of_type(x509.IPAddress)],
        "PublicKeyAlgorithm": _KEY_ALGORITHM_NAMES[key_type_and_bits(request.key)[0]],
        "Raw": request.der,
        "RawSubject": request.subject.public_bytes(),
        "RawSubjectPublicKeyInfo": spki(request.key),
        "RawTBSCertificateRequest": request.signed,
        "Signature": csr.signature,
        "SignatureAlgorithm": _signature_algorithm_name(csr, _KEY_ALGORITHM_NAMES[key_type_and_bits(request.key)[0]]),
        "Subject": subject,
        "URIs": sans_of_type(x509.UniformResourceIdentifier),
        "Version": 0,
    }


def _attribute_values(name: x509.Name, oid: x509.ObjectIdentifier) -> list[str]:
    return [str(attribute.value) for attribute in name.get_attributes_for_oid(oid)]


def _signature_algorithm_name(csr: x509.CertificateSigningRequest, type_: str) -> str:
    """Return the name of the CSR's signature algorithm, such as ``ECDSA-SHA256``. ``type_`` is the key algorithm."""
    hash_ = csr.signature_hash_algorithm
    if hash_ is None:
        return type_
    name = hash_.name.upper()
    if type_ == "ECDSA":
        return f"{type_}-{name}"
    return f"{name}-RSAPSS" if csr.signature_algorithm_oid == SignatureAlgorithmOID.RSASSA_PSS else f"{name}-RSA"
