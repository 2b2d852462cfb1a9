"""Checks every kind of certificate, CRL and OCSP response with pkilint and openssl."""

import asyncio
import base64
import subprocess
import time
from functools import partial

import pytest
from caveau.tests.support.tools import require
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp

from .conftest import certificate

pytestmark = pytest.mark.filterwarnings("ignore:unclosed file:ResourceWarning")  # of pkilint

KINDS = {
    "rsa": {"key_type": "rsa", "key_usage": "DigitalSignature,KeyEncipherment"},
    "rsa-pss": {"key_type": "rsa", "use_pss": True, "signature_bits": 384, "key_usage": "DigitalSignature"},
    "p256": {"key_type": "ec", "key_usage": "DigitalSignature,KeyAgreement"},
    "p521": {"key_type": "ec", "key_bits": 521, "key_usage": "DigitalSignature"},
    "ed25519": {"key_type": "ed25519", "key_usage": "DigitalSignature"},
    "mldsa": {"key_type": "mldsa", "key_usage": "DigitalSignature"},
}
"""By default, all have the same key usages, as in Vault. Not all of them suit each type of key (RFC 8813)."""
# pkilint does not support wildcards (RFC 6125) or schemes like spiffe.
LEAVES = {
    "plain": {"common_name": "a.example.com"},
    "many names": {
        "common_name": "a.example.com", "alt_names": "b.example.com,bücher.example,me@example.com",
        "ip_sans": "10.0.0.1,2001:db8::1", "uri_sans": "https://example.com/a", "serial_number": "42", "user_ids": "u",
    },
    "no subject": {"common_name": "", "alt_names": "a.example.com"},
    "no host": {"common_name": "Jörg Müller", "alt_names": "jm@example.com"},
}  # fmt: skip
ROLE = {
    "allow_any_name": True, "enforce_hostnames": False, "require_cn": False, "allowed_uri_sans": "*",
    "allowed_serial_numbers": "*", "allowed_user_ids": "*", "organization": "Bücher & Söhne", "ou": "a",
    "country": "DE", "policy_identifiers": ["1.3.6.1.4.1.99999.1"], "basic_constraints_valid_for_non_ca": True,
}  # fmt: skip
URLS = {
    "issuing_certificates": "http://example.com/ca", "crl_distribution_points": "http://example.com/crl",
    "ocsp_servers": "http://example.com/ocsp",
}  # fmt: skip


@pytest.fixture
def lint(tmp_path, capsys):
    """Return a function that lints a DER document, and fails with pkilint's findings."""

    def check(main, der: bytes, *options: str) -> None:
        path = tmp_path / "linted"
        path.write_bytes(der)
        assert main(["lint", *options, "--document-format", "DER", "--severity", "WARNING", str(path)]) == 0, (
            capsys.readouterr().out
        )

    return partial(asyncio.to_thread, check)


@pytest.fixture
def openssl(tmp_path):
    """Return a function that writes the given files, runs ``openssl`` and returns its output."""
    require("openssl")

    def run(*arguments: str, **files: bytes | str) -> str:
        for name, content in files.items():
            (tmp_path / name).write_bytes(content if isinstance(content, bytes) else f"{content}\n".encode())
        command = ["openssl", *arguments]
        result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout + result.stderr

    return partial(asyncio.to_thread, run)


@pytest.mark.parametrize("kind", KINDS)
async def test_linters_report_no_findings(pki, lint, openssl, kind):
    # Imported here because it takes seconds, which every process that collects the tests would pay.
    from pkilint.bin import lint_crl, lint_ocsp_response, lint_pkix_cert

    pki.clock.now = time.time()  # openssl uses the real time
    root = await pki.root(organization="Örg", country="DE", **KINDS[kind])
    await pki.post("config/urls", **URLS)
    csr = (await pki.post("intermediate/generate/internal", common_name="Int CA", **KINDS[kind]))["csr"]
    signed = await pki.post(
        "root/sign-intermediate", csr=csr, common_name="Int CA", organization="Örg", ttl="1000h",
        permitted_dns_domains="example.com",
    )  # fmt: skip
    intermediate = signed["certificate"]
    await lint(lint_pkix_cert.main, certificate(root).public_bytes(Encoding.DER))
    await lint(lint_pkix_cert.main, certificate(intermediate).public_bytes(Encoding.DER))
    await pki.post("roles/r", **ROLE, **KINDS[kind])
    for names in LEAVES.values():
        leaf = await pki.issue("r", **names)
        await lint(lint_pkix_cert.main, certificate(leaf).public_bytes(Encoding.DER))
        if kind != "mldsa":  # openssl supports ML-DSA only from 3.5 on
            await openssl("verify", "-x509_strict", "-CAfile", "root", "leaf",
                    root=root["certificate"], leaf=leaf["certificate"])  # fmt: skip
    await pki.post("revoke", serial_number=leaf["serial_number"])
    for path in ("crl", "crl/delta"):
        await lint(lint_crl.main, await pki.raw(path), "--type", "CRL", "--profile", "PKIX")
    issuer = certificate(root)
    request = ocsp.OCSPRequestBuilder().add_certificate(certificate(leaf), issuer, hashes.SHA1()).build()
    response = (await pki("read", f"ocsp/{base64.b64encode(request.public_bytes(Encoding.DER)).decode()}")).body
    await lint(lint_ocsp_response.main, response)
    if kind != "mldsa":
        crl = ["crl", "-inform", "DER", "-in", "crl", "-CAfile", "root", "-noout"]
        assert "verify OK" in await openssl(*crl, crl=await pki.raw("crl"))
        ocsp_options = ["-issuer", "root", "-cert", "leaf", "-CAfile", "root"]
        assert "leaf: revoked" in await openssl(
            "ocsp", "-respin", "answer", "-no_nonce", *ocsp_options, answer=response
        )


async def test_a_root_with_a_one_word_name_satisfies_its_own_constraints(pki, openssl):
    root = await pki.post("root/generate/exported", common_name="Home", key_type="ec", permitted_dns_domains="lan")
    # OpenSSL does not check the names of a trust anchor, so it gets a copy that has another subject.
    files = {"root": root["certificate"], "key": root["private_key"]}
    convert = "x509", "-copy_extensions", "copy", "-subj", "/O=Copy"
    await openssl(*convert, "-x509toreq", "-in", "root", "-key", "key", "-out", "csr", **files)
    await openssl(*convert, "-req", "-in", "csr", "-CA", "root", "-CAkey", "key", "-out", "copy")
    assert "copy: OK" in await openssl("verify", "-no_check_time", "-CAfile", "root", "copy")
