"""The TLS context of a listener, from the files in its configuration."""

import logging
import os
import re
import ssl
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, override

from ...common.clock import system_datetime
from ...common.trust import diagnose_pem_file
from ..config import ConfigError, ListenerConfig
from . import key_exchange

if TYPE_CHECKING:
    from .client_certificates import ClientCertificateContext

_log = logging.getLogger("caveau.server.tls")

FileStats = list[tuple[str, int, int, int]]
"""The path, inode, size and change time of each file."""
_MAX_CHAIN_LENGTH = 8
_VERSIONS = {"tls12": ssl.TLSVersion.TLSv1_2, "tls13": ssl.TLSVersion.TLSv1_3}

# Go's names, which Vault's configuration uses, to OpenSSL's. TLS 1.3 suites are always enabled, as in Go.
_TLS13 = ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
_INSECURE = re.compile("_RC4_|_3DES_")
_SUITES = {
    f"TLS_{go}{name}": openssl + suite
    for go, openssl in (("ECDHE_RSA_WITH_", "ECDHE-RSA-"), ("ECDHE_ECDSA_WITH_", "ECDHE-ECDSA-"), ("RSA_WITH_", ""))
    for name, suite in (
        ("AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
        ("AES_256_GCM_SHA384", "AES256-GCM-SHA384"),
        ("AES_128_CBC_SHA256", "AES128-SHA256"),
        ("AES_128_CBC_SHA", "AES128-SHA"),
        ("AES_256_CBC_SHA", "AES256-SHA"),
        ("CHACHA20_POLY1305_SHA256", "CHACHA20-POLY1305"),
        ("CHACHA20_POLY1305", "CHACHA20-POLY1305"),
    )
    if openssl or "CHACHA20" not in name
}


class ServerContext(ssl.SSLContext):
    """The TLS context of a listener.

    ``files`` holds its certificate chain and key (PEM) if it may request client certificates that only the auth method
    verifies.
    """

    files: tuple[bytes, bytes] | None = None
    with_client_certificates: ClientCertificateContext | None = None
    """A variant of this context that requests client certificates. Available after ``prepare``."""
    groups: tuple[str, ...] = ()
    with_all_groups: ClientCertificateContext | None = None
    """The context that accepts connections if the key exchange is restricted to ``groups`` (see
    ``key_exchange.py``)."""

    @override
    def wrap_bio(self, *arguments: Any, **options: Any) -> Any:
        """Create the TLS object for a new connection, delegating to ``with_all_groups`` if the key exchange groups are
        restricted.
        """
        if self.with_all_groups is not None:
            return self.with_all_groups.wrap_bio(*arguments, **options)
        return super().wrap_bio(*arguments, **options)

    def prepare(self) -> None:
        """Create ``with_client_certificates``, if client certificates may be requested. This is slow, so call it in a
        thread.
        """
        if self.files is None:
            return
        from OpenSSL.SSL import Error  # slow to import

        from .client_certificates import ClientCertificateContext

        try:
            self.with_client_certificates = ClientCertificateContext.create(self, *self.files, self.groups)
        except (Error, ValueError) as error:
            _log.error(
                "certificate authentication is unavailable because the server certificate cannot be used: %s", error
            )
        self.files = None


def stat_tls_files(listener: ListenerConfig) -> FileStats:
    """Return the path, inode, size and change time of a listener's TLS files, following symbolic links.

    Unlike the modification time, the change time also shows that a deploy hook has made a new key readable.
    """
    stats = FileStats()
    for path in filter(None, (listener.tls_cert_file, listener.tls_key_file, listener.tls_client_ca_file)):
        with suppress(OSError):  # the file is being replaced
            status = os.stat(path)
            stats.append((path, status.st_ino, status.st_size, status.st_ctime_ns))
    return stats


def server_context(listener: ListenerConfig) -> ServerContext:
    """Create a TLS context from the listener's files. Raises ConfigError, which names the file and the fix."""
    context = base_context(listener)
    _load_chain(context, listener)
    _configure_client_auth(context, listener)
    if listener.tls_key_exchange_preferences:
        _restrict_key_exchange(context, listener)
    return context


def _restrict_key_exchange(context: ServerContext, listener: ListenerConfig) -> None:
    """Apply ``tls_key_exchange_preferences``, with a pyOpenSSL context unless client certificates are verified."""
    from OpenSSL.SSL import Error  # slow to import

    from .client_certificates import ClientCertificateContext

    context.groups = key_exchange.restrict(context, listener)
    if context.groups and not listener.tls_require_and_verify_client_cert:
        files = Path(listener.tls_cert_file).read_bytes(), Path(listener.tls_key_file).read_bytes()
        try:
            context.with_all_groups = ClientCertificateContext.create(
                context, *files, context.groups, request_certificate=False
            )
        except (Error, ValueError) as error:
            _log.warning("%s: tls_key_exchange_preferences may not be enforced: %s", listener.origin, error)


def check_dates(listener: ListenerConfig) -> tuple[float, float] | None:
    """Return the validity period of the listener's certificate, and log a warning if clients will reject it."""
    from cryptography import x509

    from ...framework.tls.chains import log_missing_intermediate

    log_missing_intermediate(listener.tls_cert_file)
    try:
        certificate = x509.load_pem_x509_certificate(Path(listener.tls_cert_file).read_bytes())
    except OSError, ValueError:  # OpenSSL has accepted it
        return None
    not_before, not_after, now = certificate.not_valid_before_utc, certificate.not_valid_after_utc, system_datetime()
    path = listener.tls_cert_file
    if now > not_after:
        _log.warning("clients will reject the certificate in %s: it expired at %s. Replace it", path, not_after)
    elif now < not_before:
        _log.warning(
            "clients will reject the certificate in %s: it is not valid until %s. Check the clock", path, not_before
        )
    return not_before.timestamp(), not_after.timestamp()


def base_context(listener: ListenerConfig) -> ServerContext:
    """Create a TLS context with the listener's versions and cipher suites, but no certificates. Raises ConfigError."""
    context = ServerContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = _VERSIONS.get(listener.tls_min_version, ssl.TLSVersion.TLSv1_2)  # no older ones
    context.maximum_version = _VERSIONS[listener.tls_max_version]
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols(["http/1.1"])
    if listener.tls_cipher_suites:
        _set_ciphers(context, listener)
    return context


def sent_certificates(tls: ssl.SSLObject) -> tuple[bytes, ...]:
    """Return the certificates that the client sent (DER), leaf first. A resumed session has only the leaf."""
    if (get_certificates := getattr(tls, "certificates", None)) is not None:
        return tuple(get_certificates()[:_MAX_CHAIN_LENGTH])
    leaf = tls.getpeercert(binary_form=True)
    if leaf is None:
        return ()
    return (leaf, *tls.get_unverified_chain()[1:_MAX_CHAIN_LENGTH])


def _config_error(listener: ListenerConfig, message: str) -> ConfigError:
    """Build a ConfigError whose message starts with the listener's location in the configuration."""
    return ConfigError(f"{listener.origin}: {message}" if listener.origin else message, origin=listener.origin)


def _readable_path(listener: ListenerConfig, name: str) -> str:
    """Return the path in the listener setting ``name``. Raises ConfigError if the file cannot be read."""
    path: str = getattr(listener, name)
    try:
        Path(path).read_bytes()
    except OSError as error:
        raise _config_error(listener, f"{name}: {path} cannot be read: {error.strerror}") from None
    return path


def _load_chain(context: ssl.SSLContext, listener: ListenerConfig) -> None:
    """Load the listener's certificate chain and key. Raises ConfigError if they are unreadable, encrypted or
    mismatched.
    """
    certificate, key = _readable_path(listener, "tls_cert_file"), _readable_path(listener, "tls_key_file")

    def reject_encrypted_key() -> NoReturn:
        raise _config_error(
            listener,
            f"tls_key_file: {key} is encrypted; provide a key without a passphrase that only the server can read",
        )

    try:
        context.load_cert_chain(certificate, key, password=reject_encrypted_key)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            message = f"tls_key_file: {key} does not match the certificate in {certificate}"
        else:
            files = f"tls_cert_file {certificate} with tls_key_file {key}"
            reason = diagnose_pem_file(certificate, "CERTIFICATE") or diagnose_pem_file(key, "PRIVATE KEY") or "damaged"
            message = f"{files}: not a PEM certificate with its key ({reason})"
        raise _config_error(listener, message) from None


def _configure_client_auth(context: ServerContext, listener: ListenerConfig) -> None:
    """Configure whether client certificates are required, may be requested, or are disabled.

    As in Vault, ``tls_client_ca_file`` matters only if they are required.
    """
    trusted = "" if listener.tls_disable_client_certs else listener.tls_client_ca_file
    if trusted:
        path = _readable_path(listener, "tls_client_ca_file")
        try:
            context.load_verify_locations(path)
        except ssl.SSLError:
            reason = f" ({pem_error})" if (pem_error := diagnose_pem_file(path)) else ""
            raise _config_error(listener, f"tls_client_ca_file: {path} contains no PEM certificates{reason}") from None
    if listener.tls_require_and_verify_client_cert:
        if not trusted:
            context.load_default_certs(ssl.Purpose.CLIENT_AUTH)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Go, an intermediate CA is enough
        context.verify_mode = ssl.CERT_REQUIRED
        context.options |= ssl.OP_NO_TICKET  # a session that is resumed from a ticket lacks the client's CAs
        context.num_tickets = 0
    elif not listener.tls_disable_client_certs:
        context.files = Path(listener.tls_cert_file).read_bytes(), Path(listener.tls_key_file).read_bytes()


def _set_ciphers(context: ssl.SSLContext, listener: ListenerConfig) -> None:
    """Apply ``tls_cipher_suites``, dropping RC4 and 3DES. Raises ConfigError for unknown suites, or if all are
    insecure.
    """
    configured = [name.upper() for name in listener.tls_cipher_suites]
    names = [name for name in configured if not _INSECURE.search(name)]
    if len(names) < len(configured):
        if not names:
            raise _config_error(listener, "tls_cipher_suites: all configured suites are insecure and not supported")
        prefix = f"{listener.origin}: " if listener.origin else ""
        _log.warning("%stls_cipher_suites: suites with RC4 and 3DES are insecure and not offered", prefix)
    if unknown := [name for name in names if name not in _SUITES and name not in _TLS13]:
        supported = ", ".join(sorted((*_TLS13, *_SUITES)))
        raise _config_error(listener, f"tls_cipher_suites: {unknown[0][:64]} is not one of {supported}")
    openssl_names = [_SUITES[name] for name in names if name in _SUITES]
    if not openssl_names and listener.tls_min_version != "tls13":
        context.minimum_version = ssl.TLSVersion.TLSv1_3  # no suites for TLS 1.2 remain
    elif openssl_names:
        context.set_ciphers(":".join(openssl_names))
