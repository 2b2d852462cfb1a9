"""A certificate with its chain and its key, in one PEM file whose first line records where it was issued."""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

from ....framework.clock import system_datetime
from ....framework.host.files import write_private
from ....framework.records import record_class
from ....framework.tls.certificates import alternative_names, builder, common_name, key_pem, new_key
from ...config import ConfigError, ListenerConfig

_SOURCE_PREFIX = b"tls_acme_ca_directory: "
_TEMPORARY_COMMON_NAME = "Caveau temporary certificate"
_RENEW_AFTER = 2 / 3  # fraction of the certificate's lifetime
_MAX_COMMON_NAME_LENGTH = 64
_YEAR = datetime.timedelta(days=365)


@record_class(frozen=True, slots=True)
class CertificatePair:
    pem: bytes

    @classmethod
    def read(cls, path: str) -> Self | None:
        """Read the pair in a file. Returns None if there is no usable one."""
        try:
            pair = cls(Path(path).read_bytes())
            return pair if pair.certificate else None
        except (OSError, ValueError):
            return None

    @property
    def certificate(self) -> x509.Certificate:
        return x509.load_pem_x509_certificate(self.pem)

    @property
    def is_temporary(self) -> bool:
        """Whether this is a self-signed certificate, which the server uses until it gets another one."""
        return self.certificate.issuer == common_name(_TEMPORARY_COMMON_NAME)

    @property
    def was_requested(self) -> bool:
        """Whether Caveau requested this certificate, as opposed to one that an operator put in its place."""
        return self.pem.startswith(_SOURCE_PREFIX)

    @property
    def fingerprint(self) -> str:
        """The SHA-256 fingerprint, in the format of ``openssl x509 -fingerprint -sha256``."""
        return self.certificate.fingerprint(hashes.SHA256()).hex(":").upper()

    def renewal_time(self, names: Sequence[str], directory: str) -> float:
        """Return when the certificate is due for renewal, in seconds since the epoch.

        Returns 0 (immediately) if it is temporary, does not cover all ``names``, or came from a different
        ``directory``.
        """
        source = self.pem.partition(b"\n")[0]
        if source.startswith(_SOURCE_PREFIX) and source != _source_line(directory):
            return 0.0
        certificate = self.certificate
        try:
            certified_names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        except x509.ExtensionNotFound:
            return 0.0
        if self.is_temporary or not {*alternative_names(names)} <= {*certified_names}:
            return 0.0
        not_before, not_after = (
            certificate.not_valid_before_utc.timestamp(),
            certificate.not_valid_after_utc.timestamp(),
        )
        return not_before + _RENEW_AFTER * (not_after - not_before)


def write(path: str | Path, pem: bytes) -> None:
    """Replace a file, creating its directory if necessary. Both are private to this user. Raises OSError on failure."""
    Path(path).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_private(Path(path), pem)


def _source_line(directory: str) -> bytes:
    """Return the first line of a pair's file, which records the ACME directory or mount that issued it."""
    return _SOURCE_PREFIX + directory.strip("/").encode()


class CertificateRequest:
    """A new key and a certificate signing request for ``names``. ``directory`` is the ACME directory or mount to sign
    it.
    """

    def __init__(self, names: Sequence[str], directory: str) -> None:
        self._directory = directory
        self._key = new_key()
        common = common_name(names[0]) if len(names[0]) <= _MAX_COMMON_NAME_LENGTH else x509.Name([])
        self.csr = (
            x509.CertificateSigningRequestBuilder()
            .subject_name(common)
            .add_extension(alternative_names(names), critical=not [*common])
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
            .sign(self._key, hashes.SHA256())
        )

    def to_pair(self, chain: str) -> CertificatePair:
        """Combine the key with the issued PEM ``chain``. Raises ValueError if the certificate is for a different
        key.
        """
        if x509.load_pem_x509_certificate(chain.encode()).public_key() != self._key.public_key():
            raise ValueError("the certificate does not match the key in the signing request")
        return CertificatePair(b"\n".join([_source_line(self._directory), chain.strip().encode(), key_pem(self._key)]))


def load_or_create_pair(listener: ListenerConfig) -> CertificatePair:
    """Load a listener's certificate, or create and store a temporary one. Raises ConfigError if it cannot be
    written.
    """
    if (pair := CertificatePair.read(listener.tls_cert_file)) is None:
        pair = _create_temporary_pair(listener.tls_acme_domains)
        try:
            write(listener.tls_cert_file, pair.pem)
        except OSError as error:
            prefix = f"{listener.origin}: " if listener.origin else ""
            raise ConfigError(
                f"{prefix}{listener.tls_cert_file} cannot be written: {error.strerror}; set "
                "tls_acme_cache_path to a directory for the certificate and its key"
            ) from None
    return pair


def _create_temporary_pair(names: Sequence[str]) -> CertificatePair:
    key, now, name = new_key(), system_datetime(), common_name(_TEMPORARY_COMMON_NAME)
    certificate = (
        builder(name, name, key.public_key(), now, now + _YEAR)
        .add_extension(alternative_names(names), critical=False)
        .sign(key, hashes.SHA256())
    )
    return CertificatePair(certificate.public_bytes(Encoding.PEM) + key_pem(key))
