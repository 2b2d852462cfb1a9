"""Helpers for tests with client certificates: role settings, and TLS contexts for logging in."""

import ssl
from pathlib import Path

from caveau.tests.server.conftest import CertificateAuthority
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


def credential_config(ca: CertificateAuthority) -> dict[str, str]:
    key = ca.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return {
        "ca_cert": ca.pem.read_text(),
        "ca_private_key": key.decode(),
        "key_type": "ec",
        "common_name_template": "{{.RoleName}}-{{random 20}}",
    }


def client_context(ca: CertificateAuthority, user: dict[str, str], file: Path) -> ssl.SSLContext:
    """Return a TLS context with the client certificate of ``user``, which is written to ``file`` first."""
    file.write_text(user["client_certificate"] + user["private_key"])
    context = ssl.create_default_context(cafile=ca.pem)
    context.load_cert_chain(file)
    return context
