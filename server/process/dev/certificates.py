"""Certificates for ``server -dev-tls``."""

import datetime
import socket
from pathlib import Path

from cryptography.hazmat.primitives.serialization import Encoding

from ....common.clock import system_datetime
from ....common.host.files import write_private
from ....framework.tls.certificates import alternative_names, certificate, common_name, key_pem, new_key
from ...config import ConfigError, split_address
from .dev import CA_FILE, CERT_FILE, KEY_FILE


def write_certificates(directory: Path, address: str, extra_names: tuple[str, ...] = ()) -> None:
    """Write a new CA certificate, and a certificate and key for ``address`` and this machine, as Vault's ``-dev-tls``
    does.

    The CA's key is not stored. Raises ConfigError if the files cannot be written.
    """
    ca_key, key, issuer = new_key(), new_key(), common_name("Caveau dev CA")
    not_before = system_datetime() - datetime.timedelta(minutes=1)
    not_after = not_before + datetime.timedelta(days=365)
    ca = certificate(issuer, issuer, ca_key.public_key(), ca_key, not_before, not_after)
    host, _ = split_address(address)
    names = dict.fromkeys(filter(None, ("localhost", "127.0.0.1", "::1", socket.gethostname(), host, *extra_names)))
    server_certificate = certificate(
        common_name("localhost"), issuer, key.public_key(), ca_key, not_before, not_after, alternative_names(names)
    )
    try:
        directory.mkdir(parents=True, exist_ok=True)
        write_private(directory / CA_FILE, ca.public_bytes(Encoding.PEM), 0o644)
        write_private(directory / CERT_FILE, server_certificate.public_bytes(Encoding.PEM), 0o644)
        write_private(directory / KEY_FILE, key_pem(key))
    except OSError as error:
        raise ConfigError(f"{directory}: failed to write certificates: {error.strerror}") from None
