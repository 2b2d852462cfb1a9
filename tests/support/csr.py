"""Certificate signing requests."""

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding


def csr(subject):
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string(subject))
    return {"csr": builder.sign(Ed25519PrivateKey.generate(), None).public_bytes(Encoding.PEM).decode()}
