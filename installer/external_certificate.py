"""A certificate that another tool, such as lego or certbot, renews.

A user's server reads the tool's files directly. The system service cannot: they usually belong to root, and a renewal
replaces them along with any permissions that were added. It reads a copy, which ``certificate_sync`` keeps current.
"""

import errno
import json
import os
from contextlib import ExitStack
from pathlib import Path
from stat import S_ISLNK
from typing import NamedTuple

from ..cli.errors import CommandError
from ..common.host.paths import is_file
from .site import Site

_MAX_FILE_BYTES = 1 << 20
_MAX_LINKS = 40


class CertificateFiles(NamedTuple):
    """The absolute paths of a certificate chain and of its private key."""

    tls_cert_file: str
    tls_key_file: str

    def read(self) -> bytes:
        """Return the chain and the key as PEM, without anything else that the files contain.

        Raises CommandError unless they belong together and the certificate has not expired.
        """
        from cryptography import x509
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives import serialization

        from ..common.clock import system_datetime

        try:
            chain = x509.load_pem_x509_certificates(_read_file(self.tls_cert_file))
        except ValueError:
            raise CommandError(f"{self.tls_cert_file} contains no PEM certificate", 1) from None
        try:
            key = serialization.load_pem_private_key(_read_file(self.tls_key_file), None)
        except ValueError, TypeError, UnsupportedAlgorithm:
            raise CommandError(f"{self.tls_key_file} contains no PEM private key without a passphrase", 1) from None
        if key.public_key() != chain[0].public_key():
            raise CommandError(f"{self.tls_key_file} is not the key of the certificate in {self.tls_cert_file}", 1)
        if chain[0].not_valid_after_utc < system_datetime():
            raise CommandError(f"The certificate in {self.tls_cert_file} has expired: renew it first", 1)
        pem = serialization.Encoding.PEM
        key_pem = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return b"".join(certificate.public_bytes(pem) for certificate in chain) + key_pem

    def chain_warning(self) -> str:
        """Return why clients may reject the chain, or "". Raises CommandError if the files are unusable."""
        from cryptography import x509

        from ..framework.tls.chains import chain_warning

        return chain_warning(self.tls_cert_file, x509.load_pem_x509_certificates(self.read()))

    def choose_host(self, requested: str, current: str) -> str:
        """Return the requested host. Without one, prefer the current host to the certificate's first name.

        Raises CommandError if the files are unusable, or if the certificate is not valid for the host.
        """
        names = certified_names(self.read())
        for host in [requested] if requested else [current, *names]:
            if "*" not in host and (host in names or f"*.{host.partition('.')[2]}" in names):
                return host
        raise CommandError(
            f"The certificate in {self.tls_cert_file} is valid for {', '.join(names) or 'no name'}, but not for "
            f"{requested or current}: choose a host name with -name, or with -new-name for an existing server",
            1,
        )


def certified_names(pem: bytes) -> list[str]:
    """Return the host names and IP addresses of the first certificate in ``pem``, in their order."""
    from cryptography import x509

    from ..server.config.public_address import is_host

    try:
        extension = x509.load_pem_x509_certificate(pem).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except ValueError, x509.ExtensionNotFound:
        return []
    names = [str(name.value).lower() for name in extension.value if isinstance(name, x509.DNSName | x509.IPAddress)]
    return [name for name in names if is_host(name.removeprefix("*."))]


def served_files(site: Site, source: CertificateFiles) -> CertificateFiles:
    """Return the files that the listener reads."""
    return CertificateFiles(str(site.certificate_copy), str(site.certificate_copy)) if site.system else source


def source_of(site: Site, served: CertificateFiles) -> CertificateFiles:
    """Reverse ``served_files``."""
    return (read_source(site) if served.tls_cert_file == str(site.certificate_copy) else None) or served


def read_source(site: Site) -> CertificateFiles | None:
    """Return the files of which the system service has a copy, if any. Raises CommandError."""
    try:
        return CertificateFiles(**json.loads(site.certificate_source.read_text()))
    except FileNotFoundError:
        return None
    except ValueError, TypeError:
        raise CommandError(
            f"{site.certificate_source} is damaged: delete it, and use -tls-cert-file again", 1
        ) from None


def _read_file(path: str) -> bytes:
    try:
        # The path may come from a snapshot, and a unit file cannot name a relative path or one with a line break.
        if not (path.isprintable() and Path(path).is_absolute() and is_file(Path(path))):
            raise CommandError(f"File not found: {path!r}", 1)
        if os.geteuid() == 0:
            return _read_as_root(Path(path))
        with Path(path).open("rb") as file:
            return file.read(_MAX_FILE_BYTES)
    except OSError as error:
        raise CommandError(f"{path}: {error.strerror}", 1) from None


def _read_as_root(path: Path) -> bytes:
    """Read a file, but follow a user's symbolic links only to that user's own file. Raises OSError and CommandError.

    Otherwise, the user that renews the certificate could make root give any other private key to the service. Each
    component is opened in its parent, so that it cannot be replaced with a link after the check.
    """
    flags, parts, link_owners = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, list(path.parts), list[int]()
    with ExitStack() as stack:
        descriptor = os.open(parts.pop(0), flags)
        stack.callback(os.close, descriptor)
        while parts:
            if len(link_owners) > _MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
            name = parts.pop(0)
            status = os.lstat(name, dir_fd=descriptor)
            if S_ISLNK(status.st_mode):
                link_owners.append(status.st_uid)
                parts[:0] = Path(os.readlink(name, dir_fd=descriptor)).parts
            else:
                descriptor = os.open(name, flags, dir_fd=descriptor)
                stack.callback(os.close, descriptor)
        if set(link_owners) - {0, os.fstat(descriptor).st_uid}:
            raise CommandError(f"{path} uses a symbolic link that belongs to neither root nor the file's owner", 1)
        return os.read(descriptor, _MAX_FILE_BYTES)
