"""A certificate with its chain and its key, in one PEM file whose first line records where it was issued."""

import datetime
import hashlib
import logging
import os
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from ....common.clock import system_datetime
from ....common.host.files import write_private
from ....common.records import record_class
from ....framework.tls.certificates import alternative_names, builder, common_name, key_pem, new_key
from ...config import ConfigError, ListenerConfig

_log = logging.getLogger("caveau.server.certificates.renewer")

_CHECKSUM_PREFIX = b"sha256: "
_SOURCE_PREFIX = b"tls_acme_ca_directory: "
_TEMPORARY_COMMON_NAME = "Caveau temporary certificate"
_RENEW_AFTER = 2 / 3  # fraction of the certificate's lifetime
_MAX_COMMON_NAME_LENGTH = 64
_EXTENSION_ERRORS = x509.DuplicateExtension, x509.UnsupportedGeneralNameType
_YEAR = datetime.timedelta(days=365)


@record_class(frozen=True, slots=True)
class CertificatePair:
    pem: bytes

    @classmethod
    def read(cls, path: str) -> Self | None:
        """Read a file, which need not have the key. Returns None if it has no certificate."""
        try:
            pair = cls(Path(path).read_bytes())
            return pair if pair.certificate else None
        except OSError, ValueError, x509.InvalidVersion:
            return None

    @classmethod
    def read_intact(cls, path: str) -> Self | None:
        """Like ``read``, but also returns None if the file is damaged or a listener could not use it."""
        if (pair := cls.read(path)) is None:
            return None
        content, has_checksum, _ = pair.pem.rpartition(b"\n" + _CHECKSUM_PREFIX)
        if has_checksum:
            return pair if pair.pem.startswith(_with_checksum(content + b"\n")) else None
        # An earlier release or an operator has written the file. OpenSSL alone is not enough, because it compares the
        # certificate only with the copy of the public key that is stored next to the private one.
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path, password=b"")
            load_pem_private_key(pair.pem, None)
            _ = pair.certificate.extensions, pair.certificate.issuer  # these are parsed on first use
        except (OSError, ValueError, TypeError, KeyError, UnsupportedAlgorithm, *_EXTENSION_ERRORS):
            return None
        return pair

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


def _with_checksum(pem: bytes) -> bytes:
    """Append a line that reveals damage even in the chain, which only clients could verify. PEM readers ignore it."""
    return b"%s%s%s\n" % (pem, _CHECKSUM_PREFIX, hashlib.sha256(pem).hexdigest().encode())


def _source_line(directory: str) -> bytes:
    """Return the first line of a pair's file, which records the ACME directory or mount that issued it."""
    return _SOURCE_PREFIX + directory.strip("/").encode()


class CertificateRequest:
    """A new key and a certificate signing request for ``names``. ``directory`` is the ACME directory or mount to sign
    it.
    """

    def __init__(self, names: Sequence[str], directory: str, *, has_common_name: bool = True) -> None:
        self._directory = directory
        self._key = new_key()
        common = (
            common_name(names[0]) if has_common_name and len(names[0]) <= _MAX_COMMON_NAME_LENGTH else x509.Name([])
        )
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
        parts = _source_line(self._directory), chain.strip().encode(), key_pem(self._key)
        return CertificatePair(_with_checksum(b"\n".join(parts)))


def load_or_create_pair(listener: ListenerConfig) -> CertificatePair:
    """Load a listener's certificate, or create and store a temporary one. Raises ConfigError if it cannot be
    written.
    """
    if (pair := CertificatePair.read_intact(listener.tls_cert_file)) is None:
        pair = _create_temporary_pair(listener.tls_acme_domains)
        try:
            if os.path.lexists(listener.tls_cert_file):  # It could also be the only copy of someone else's key.
                kept = f"{listener.tls_cert_file}.replaced-{os.urandom(4).hex()}"
                os.rename(listener.tls_cert_file, kept)
                _log.warning(
                    "%s is damaged or unreadable, and is replaced; it is kept as %s", listener.tls_cert_file, kept
                )
            write(listener.tls_cert_file, pair.pem)
        except OSError as error:
            prefix = f"{listener.origin}: " if listener.origin else ""
            raise ConfigError(
                f"{prefix}{listener.tls_cert_file} cannot be written: {error.strerror}; set "
                "tls_acme_cache_path to a directory for the certificate and its key",
                origin=listener.origin,
            ) from None
    return pair


def _create_temporary_pair(names: Sequence[str]) -> CertificatePair:
    key, now, name = new_key(), system_datetime(), common_name(_TEMPORARY_COMMON_NAME)
    certificate = (
        builder(name, name, key.public_key(), now, now + _YEAR)
        .add_extension(alternative_names(names), critical=False)
        .sign(key, hashes.SHA256())
    )
    return CertificatePair(_with_checksum(certificate.public_bytes(Encoding.PEM) + key_pem(key)))
