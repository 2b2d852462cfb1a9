"""Which server certificates a client trusts, tested with real in-memory TLS handshakes."""

import datetime
import ssl

import pytest
from caveau.common.trust import (
    accept_short_wildcards,
    certificates_in,
    client_context,
    public_keys,
    read_certificates,
    without_certificate,
)
from caveau.tests.server.conftest import CertificateAuthority
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

PEM = serialization.Encoding.PEM


@pytest.fixture(scope="module")
def secret(tmp_path_factory):
    """A directory like a mounted Kubernetes TLS secret, with a certificate for localhost, and its private CA (PEM)."""
    directory = tmp_path_factory.mktemp("tls")
    key, ca_key = ec.generate_private_key(ec.SECP256R1()), ec.generate_private_key(ec.SECP256R1())
    name, ca = (x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)]) for text in ("localhost", "CA"))
    now = datetime.datetime.now(datetime.UTC)
    day = datetime.timedelta(days=1)
    draft = x509.CertificateBuilder().serial_number(1).not_valid_before(now - day).not_valid_after(now + day)
    leaf = (draft.subject_name(name).issuer_name(ca).public_key(key.public_key())
            .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
            .sign(ca_key, hashes.SHA256()))  # fmt: skip
    ca_cert = (draft.subject_name(ca).issuer_name(ca).public_key(ca_key.public_key())
           .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
           .sign(ca_key, hashes.SHA256()))  # fmt: skip
    (directory / "tls.crt").write_bytes(leaf.public_bytes(PEM))
    (directory / "tls.key").write_bytes(
        key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    (directory / "..data").mkdir()
    (tmp_path_factory.mktemp("ca") / "ca.crt").write_bytes(ca_cert.public_bytes(PEM))
    return directory, ca_cert.public_bytes(PEM).decode()


def shake_hands(directory, context: ssl.SSLContext, name: str = "localhost") -> None:
    """Perform a TLS handshake with a server that uses the certificate in ``directory``. Raises ssl.SSLError on
    failure.
    """
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [
        context.wrap_bio(to_client, to_server, server_hostname=name),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    for _ in range(3):
        for end in ends:
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue


def test_a_certificate_is_trusted_by_its_ca_or_by_itself(secret):
    directory, ca = secret
    shake_hands(directory, client_context(ca))
    shake_hands(directory, client_context(read_certificates(str(directory / "tls.crt"))))
    shake_hands(directory, client_context(read_certificates(str(directory))))
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(directory, client_context())  # the system's CAs
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(directory, client_context(ca), "other.example")


def test_a_wildcard_may_stand_directly_below_a_single_name(tmp_path):
    ca = CertificateAuthority(tmp_path)
    ca.issue("tls", hosts=("*.vault-internal", "a.b.example"))
    context = client_context(ca.pem.read_text())
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(tmp_path, context, "vault-0.vault-internal")
    assert not accept_short_wildcards(context, "a.b.example")  # OpenSSL itself checks other names
    assert accept_short_wildcards(context, "vault-0.vault-internal")
    for name in ("vault-0.vault-internal", "Vault-1.Vault-Internal", "localhost", "a.b.example", "127.0.0.1"):
        shake_hands(tmp_path, context, name)
    for name in ("vault-internal", "a.vault-0.vault-internal", "vault-0.other", "b.b.example", "127.0.0.2", "tls"):
        with pytest.raises(ssl.SSLCertVerificationError, match="not valid for") as caught:
            shake_hands(tmp_path, context, name)
        assert name in caught.value.verify_message
    other = client_context()
    accept_short_wildcards(other, "vault-0.vault-internal")
    with pytest.raises(ssl.SSLCertVerificationError, match=r"issuer|self-signed"):
        shake_hands(tmp_path, other, "vault-0.vault-internal")


def test_a_context_without_the_certificate_of_the_client_trusts_the_same(secret, tmp_path):
    directory, ca = secret
    shake_hands(directory, without_certificate(client_context(ca)))
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(directory, without_certificate(client_context(ca)), "other.example")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(directory, without_certificate(client_context()))
    shake_hands(directory, without_certificate(client_context(insecure=True)))
    leaf = x509.load_pem_x509_certificate((directory / "tls.crt").read_bytes())
    key = serialization.load_pem_private_key((directory / "tls.key").read_bytes(), None)
    signed = x509.CertificateBuilder(
        leaf.subject,
        leaf.subject,
        key.public_key(),
        1,
        leaf.not_valid_before_utc,
        leaf.not_valid_after_utc,
        leaf.extensions,
    ).sign(key, hashes.SHA256())
    (tmp_path / "tls.crt").write_bytes(signed.public_bytes(PEM))  # not a CA, but trusted anyway
    (tmp_path / "tls.key").write_bytes((directory / "tls.key").read_bytes())
    trusting = client_context(signed.public_bytes(PEM).decode())
    shake_hands(tmp_path, without_certificate(trusting, str(tmp_path / "tls.crt")))


def test_files_without_certificates_are_reported(secret, tmp_path):
    for path in (secret[0] / "tls.key", tmp_path):
        with pytest.raises(ValueError, match=f"no certificate in {path}"):
            read_certificates(str(path))
    with pytest.raises(FileNotFoundError):
        read_certificates(str(tmp_path / "none"))


def test_comments_between_certificates_can_have_accents(secret):
    _, ca = secret
    context = client_context(f"\ufeffsubject=CN = Főtanúsítvány\n{ca}")
    assert len(context.get_ca_certs()) == 1


def test_a_key_of_an_unknown_type_is_a_wrong_value():
    with pytest.raises(ValueError, match="no public key"):
        public_keys("-----BEGIN PUBLIC KEY-----\nMAwwBQYDKgMEAwMAqrs=\n-----END PUBLIC KEY-----\n")


def test_unterminated_pem_blocks_are_parsed_in_linear_time(secret):
    _, ca = secret
    text = "-----BEGIN CERTIFICATE-----\n" * 100_000  # would take minutes if each was searched for an end
    assert certificates_in(text + ca) == [ca.strip()]
    assert len(public_keys(text + ca)) == 1
