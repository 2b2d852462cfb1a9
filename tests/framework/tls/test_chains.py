"""A server certificate without its intermediate causes a warning, and one from a private CA does not."""

from datetime import UTC, datetime

import pytest
from caveau.framework.tls.chains import chain_warning, log_missing_intermediate
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

KEY = ec.generate_private_key(ec.SECP256R1())


def issue(name, issuer, policy="1.2.3", until=2100):
    names = [x509.Name.from_rfc4514_string(f"CN={each}") for each in (issuer, name)]
    dates = [datetime(year, 1, 1, tzinfo=UTC) for year in (2000, until)]
    builder = x509.CertificateBuilder(*names, KEY.public_key(), x509.random_serial_number(), *dates)
    policies = x509.CertificatePolicies([x509.PolicyInformation(x509.ObjectIdentifier(policy), None)])
    builder = builder.add_extension(x509.BasicConstraints(name != "server", None), True).add_extension(policies, False)
    return builder.sign(KEY, hashes.SHA256())


@pytest.mark.parametrize(("chain", "warning"), [
    ([issue("server", "middle")], "lacks the certificate of its issuer, CN=middle"),
    ([issue("server", "middle"), issue("other", "root")], "lacks the certificate"),
    ([issue("server", "middle"), issue("middle", "root", until=2001)], "has expired"),
    ([issue("server", "middle"), issue("middle", "root")], ""),
    ([issue("server", "middle"), issue("middle", "private")], ""),
    ([issue("server", "private"), issue("private", "private")], ""),
    ([issue("server", "root")], ""),
    ([issue("server", "server")], ""),
])  # fmt: skip
def test_a_chain_is_verified(tmp_path, monkeypatch, chain, warning):
    (tmp_path / "root.pem").write_bytes(issue("root", "root").public_bytes(Encoding.PEM))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "root.pem"))
    result = chain_warning("cert.pem", chain)
    assert warning in result
    assert bool(result) is bool(warning)


@pytest.mark.parametrize(("policy", "length", "is_logged"), [
    ("2.23.140.1.2.1", 1, True), ("2.23.140.1.2.1", 2, False), ("1.2.3", 1, False),
])  # fmt: skip
def test_the_server_warns_only_about_a_public_certificate(tmp_path, caplog, policy, length, is_logged):
    chain = [issue("server", "middle", policy), issue("middle", "root")][:length]
    (tmp_path / "cert.pem").write_bytes(b"".join(each.public_bytes(Encoding.PEM) for each in chain))
    log_missing_intermediate(str(tmp_path / "cert.pem"))
    assert ("fullchain.pem" in caplog.text) is is_logged
