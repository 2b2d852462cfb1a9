"""TLS helpers for trusted CA certificates, host name verification, and loading a certificate into a context."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from ipaddress import ip_address
from tempfile import NamedTemporaryFile
from typing import TYPE_CHECKING, Any

from .text import NOT_TEXT_MESSAGE, decode_file_text

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

_BODY = r"[^-]*(?:-(?!----)[^-]*)*"  # stops at five dashes, so that missing END lines cannot make it slow
_CERTIFICATE = re.compile(rf"-----BEGIN ((?:X509 |TRUSTED )?CERTIFICATE)-----{_BODY}-----END \1-----")
_BLOCK = re.compile(rf"-----BEGIN ([A-Z0-9 ]+)-----{_BODY}-----END \1-----")

_MISMATCH = 62  # X509_V_ERR_HOSTNAME_MISMATCH


def certificates_in(text: str) -> list[str]:
    """Return the PEM certificates in a text. Other contents are ignored."""
    return [match[0] for match in _CERTIFICATE.finditer(text)]


def diagnose_pem_file(path: str, expected: str = "") -> str:
    """Describe a common mistake in a PEM file, or return an empty string if none is found.

    ``expected`` is what the file must contain: ``CERTIFICATE`` or ``PRIVATE KEY``. Raises OSError if the file cannot be
    read.
    """
    with open(path, "rb") as file:
        content = file.read()
    with suppress(UnicodeDecodeError):
        if b"-----BEGIN" not in content and "-----BEGIN" in decode_file_text(content):
            return f"{path} {NOT_TEXT_MESSAGE}"
    if b"----------BEGIN" in content:  # from "cat" with a file that does not end in a line break
        return f"{path} lacks a line break before one of its -----BEGIN"
    if expected.encode() not in content:
        return f"{path} contains no {expected.lower()} in PEM format"
    return ""


def read_certificates(path: str) -> str:
    """Read the PEM certificates in a file, or in all files of a directory. Other contents are ignored.

    Raises OSError if reading fails, and ValueError if there are no certificates.
    """
    files = [path]
    if os.path.isdir(path):
        files = [os.path.join(path, name) for name in sorted(os.listdir(path))]
    pems = []
    for file in files:
        if not os.path.isdir(file):
            with open(file, encoding="latin-1") as text:
                pems += certificates_in(text.read())
    if not pems:
        raise ValueError(f"no certificate in {path}")
    return "\n".join(pems)


def public_keys(text: str) -> list[PublicKeyTypes]:
    """Return the keys of all PEM public keys and certificates in a text. Raises ValueError if there are none."""
    keys = []
    for match in _BLOCK.finditer(text):
        with suppress(ValueError):
            keys.append(_public_key(match[0]))
    if not keys:
        raise ValueError("no public key")
    return keys


def _public_key(pem: str) -> PublicKeyTypes:
    """Load a PEM public key, or the key of a PEM certificate. Raises ValueError if it is invalid."""
    from cryptography.exceptions import UnsupportedAlgorithm

    raw = pem.strip().encode()
    try:
        if b"CERTIFICATE" in raw:
            from cryptography import x509

            return x509.load_pem_x509_certificate(raw).public_key()
        from cryptography.hazmat.primitives import serialization

        return serialization.load_pem_public_key(raw)
    except UnsupportedAlgorithm as error:
        raise ValueError(str(error)) from None


def client_context(trusted: str = "", *, insecure: bool = False) -> ssl.SSLContext:
    """Create a TLS context for a client that trusts these PEM certificates, or the system's if none are given.
    ``insecure``: accept any certificate. Raises ssl.SSLError.

    As in clients written in Go, any certificate given here is trusted, including a server's own.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if trusted:
        context.load_verify_locations(cadata=trusted.encode("ascii", "ignore").decode())  # comments can have accents
    else:
        context.load_default_certs()
    if insecure:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def accept_short_wildcards(context: ssl.SSLContext, host: str) -> bool:
    """If ``host`` has two labels, like ``nas.lan``, make ``context`` accept a certificate for ``*.lan``, and return
    True.

    OpenSSL requires two labels after the wildcard, while Go's clients require only one. In Kubernetes, many Vault
    certificates are for ``*.vault-internal``.
    """
    if host.count(".") != 1 or not context.check_hostname:
        return False
    context.check_hostname = False  # _check_hostname does it instead
    context.sslsocket_class, context.sslobject_class = _HostnameCheckingSocket, _HostnameCheckingObject
    return True


class _HostnameCheckingSocket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        """Perform the TLS handshake, and then verify the host name against the peer's certificate."""
        super().do_handshake(block)
        _check_hostname(self)


class _HostnameCheckingObject(ssl.SSLObject):
    def do_handshake(self) -> None:
        """Perform the TLS handshake, and then verify the host name against the peer's certificate."""
        super().do_handshake()
        _check_hostname(self)


def _check_hostname(connection: ssl.SSLSocket | ssl.SSLObject) -> None:
    """Raise SSLCertVerificationError if the server's certificate does not match the host name."""
    host = (connection.server_hostname or "").lower()
    certificate: Any = connection.getpeercert() or {}
    names = certificate.get("subjectAltName", ())
    try:
        address = ip_address(host)
    except ValueError:
        dns_names = {name.lower() for kind, name in names if kind == "DNS"} or {
            name.lower() for part in certificate.get("subject", ()) for kind, name in part if kind == "commonName"
        }
        matches = bool(dns_names & {host, f"*.{host.partition('.')[2]}"})
    else:
        matches = address in [ip_address(name.strip()) for kind, name in names if kind == "IP Address"]
    if not matches:
        message = f"Hostname mismatch, certificate is not valid for '{host}'."
        error = ssl.SSLCertVerificationError(1, f"certificate verify failed: {message}")
        error.verify_code, error.verify_message = _MISMATCH, message
        raise error


def without_certificate(context: ssl.SSLContext, trusted: str = "") -> ssl.SSLContext:
    """Return a context that verifies servers like ``context``, but presents no client certificate.

    ``trusted`` is the file from which ``context`` loaded its trusted certificates. Without it, only CA certificates can
    be copied.
    """
    anonymous = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    anonymous.check_hostname, anonymous.verify_mode = context.check_hostname, context.verify_mode
    anonymous.minimum_version, anonymous.maximum_version = context.minimum_version, context.maximum_version
    if trusted:
        anonymous.load_verify_locations(trusted)
    elif ca_certs := b"".join(context.get_ca_certs(binary_form=True)):
        anonymous.load_verify_locations(cadata=ca_certs)
    return anonymous


def load_certificate_chain(context: ssl.SSLContext, pem: bytes, password: str = "") -> None:
    """Load the certificate chain and private key in ``pem`` into ``context``. ``password`` decrypts the key.

    Raises ssl.SSLError or ValueError if they are invalid.
    """
    with key_file(pem, password) as (path, file_password):
        context.load_cert_chain(path, password=file_password)  # None would make OpenSSL prompt for one


@contextmanager
def key_file(pem: bytes, password: str = "") -> Iterator[tuple[str, str]]:
    """Yield the path of a file with the certificates and the key in ``pem``, and the password to load it with.

    OpenSSL reads keys only from files. This one is in memory or encrypted, so that a disk never reveals the key.
    ``password`` decrypts the key in ``pem``. Can raise ValueError if the key is invalid.
    """
    with ExitStack() as stack:
        try:
            descriptor = getattr(os, "memfd_create")("key")  # noqa: B009
            stack.callback(os.close, descriptor)
            path = f"/proc/self/fd/{descriptor}"
            with open(path, "wb") as memory:
                memory.write(pem)
        except (AttributeError, OSError):  # Files in memory need Linux, /proc, and a build of Python that has them.
            pem, password = _encrypt_key(pem, password)
            file = stack.enter_context(NamedTemporaryFile(suffix=".pem"))
            file.write(pem)
            file.flush()
            path = file.name
        yield path, password


def _encrypt_key(pem: bytes, password: str) -> tuple[bytes, str]:
    """Return only the certificates and the key in ``pem``, and the random password that now encrypts the key."""
    import secrets

    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization

    old_password = password.encode() if b"ENCRYPTED" in pem else b""  # OpenSSL ignores one that is not needed.
    try:
        key = serialization.load_pem_private_key(pem, old_password or None, unsafe_skip_rsa_key_validation=True)
    except (TypeError, UnsupportedAlgorithm) as error:
        raise ValueError(str(error)) from None
    new_password = secrets.token_urlsafe(32)
    encryption = serialization.BestAvailableEncryption(new_password.encode())
    encrypted = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)
    return encrypted + "\n".join(certificates_in(pem.decode("latin-1"))).encode("latin-1"), new_password
