"""An external CA whose certificate is reissued with another key identifier, which gives it another authority ID."""

from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


def ca_bundles(*key_identifiers):
    """Return a PEM bundle for each key identifier. All have the same name, and the same new private key."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=Reissued")
    validity = datetime(2000, 1, 1, tzinfo=UTC), datetime(2100, 1, 1, tzinfo=UTC)
    private_key = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    def bundle(key_identifier):
        builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), *validity)
        builder = builder.add_extension(x509.BasicConstraints(True, None), True)
        builder = builder.add_extension(x509.SubjectKeyIdentifier(key_identifier), False)
        return (builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM) + private_key).decode()

    return [*map(bundle, key_identifiers)]
