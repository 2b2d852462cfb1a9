"""Listeners that request their own certificates: the ``tls_acme_...`` directives."""

import re
from collections.abc import Iterable
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path
from urllib.parse import urlsplit

from ...framework.wire import strip_pasted
from .listener import ListenerConfig
from .model import StorageConfig

_DEFAULT_CACHE_DIRECTORY = "certificates"
_PUBLIC_CAS = (".letsencrypt.org/", ".zerossl.com/", ".pki.goog/")
_PRIVATE_SUFFIXES = (".local", ".lan", ".home", ".internal", ".home.arpa", ".localdomain", ".localhost", ".test")
_SQLITE_SUFFIXES = frozenset({".db", ".sqlite", ".sqlite3"})  # any other storage path is a directory


def with_cert_paths(listener: ListenerConfig, storage: StorageConfig | None) -> ListenerConfig:
    """Return ``listener`` with the path of its ACME certificate and key file filled in. By default it is next to the
    storage.
    """
    if listener.tls_disable:
        return replace(listener, tls_acme_domains=())  # it needs no certificate
    if not listener.tls_acme_domains or listener.tls_cert_file or listener.tls_key_file:
        return listener
    listener = replace(
        listener,
        tls_acme_ca_directory=strip_pasted(listener.tls_acme_ca_directory),
        tls_acme_email=strip_pasted(listener.tls_acme_email).removeprefix("mailto:"),
        tls_acme_eab_key_id=strip_pasted(listener.tls_acme_eab_key_id),
        tls_acme_eab_mac_key=strip_pasted(listener.tls_acme_eab_mac_key),
    )
    directory = listener.tls_acme_cache_path
    if not directory and storage is not None and storage.options.get("path"):
        path = Path(storage.options["path"])
        directory = str(
            (path.parent if path.suffix in _SQLITE_SUFFIXES and storage.type == "sqlite" else path)
            / _DEFAULT_CACHE_DIRECTORY
        )
    if not directory:
        return listener
    file = str(Path(directory) / f"{listener.tls_acme_domains[0].replace(':', '-')}.pem")
    return replace(listener, tls_acme_cache_path=directory, tls_cert_file=file, tls_key_file=file)


def problems(listener: ListenerConfig) -> Iterable[str]:
    """Yield the configuration errors that prevent ``listener`` from getting a certificate. Call ``with_cert_paths``
    first.
    """
    directory, domains = listener.tls_acme_ca_directory, listener.tls_acme_domains
    if bool(directory) != bool(domains):
        yield (
            "tls_acme_domains (the server's names) and tls_acme_ca_directory (an ACME directory URL, or "
            "the path of a pki mount on this server) must be set together"
        )
    elif domains and listener.tls_cert_file != listener.tls_key_file:
        yield "tls_cert_file and tls_acme_domains are mutually exclusive: set only one certificate source"
    elif domains and not listener.tls_cert_file:
        yield "tls_acme_cache_path must be set to a directory for the certificate and its key"
    if any("*" in name for name in domains):
        yield (
            "tls_acme_domains: wildcard names require the dns-01 challenge: use an external ACME client and "
            "set tls_cert_file"
        )
    if any("/" in name or name.count(":") == 1 for name in domains):  # an IPv6 address has more colons
        yield "tls_acme_domains: specify names and addresses without https:// and without a port"
    if not all(name.isascii() for name in domains):
        yield "tls_acme_domains: specify non-ASCII names in Punycode (xn--...)"
    if is_remote(listener):
        server = urlsplit(directory)
        if server.scheme != "https" and server.hostname not in ("127.0.0.1", "::1", "localhost"):
            yield "tls_acme_ca_directory: the URL must start with https://"
        if listener.tls_acme_disable_http_challenge and listener.tls_acme_disable_alpn_challenge:
            yield (
                "tls_acme_disable_http_challenge and tls_acme_disable_alpn_challenge cannot both be set: at "
                "least one challenge type is required"
            )
        if bool(listener.tls_acme_eab_key_id) != bool(listener.tls_acme_eab_mac_key):
            yield "tls_acme_eab_key_id and tls_acme_eab_mac_key must be set together"


def acme_warnings(listener: ListenerConfig) -> Iterable[str]:
    """Yield the reasons why the CA is likely to reject the listener's orders."""
    directory, email = listener.tls_acme_ca_directory, listener.tls_acme_email
    if not is_remote(listener) and (directory.endswith("/directory") or re.match(r"[^/]*[.:][^/]*/.", directory)):
        yield "tls_acme_ca_directory is treated as the path of a PKI mount, because it does not start with https://"
    if re.fullmatch(r"https?://[^/]*/?|.*/v1/.*/acme/?", directory):
        yield "tls_acme_ca_directory must be the URL of the CA's directory, which usually ends in /directory"
    if email and not re.fullmatch(r"[^@\s,]+@[^@\s,]+", email):
        yield "tls_acme_email is not a single email address"
    is_public_ca = any(domain in directory for domain in _PUBLIC_CAS)
    for name in listener.tls_acme_domains:
        if re.search(r"[\s,]|\.$", name):
            yield f"tls_acme_domains: {name!r} must be one name, without spaces or a final dot"
        elif is_public_ca and _is_private(name):
            yield f"tls_acme_domains: a public CA issues no certificate for {name}: use a public name, or a PKI mount"


def _is_private(name: str) -> bool:
    try:
        return not ip_address(name).is_global
    except ValueError:
        return "." not in name or name.lower().endswith(_PRIVATE_SUFFIXES)


def is_remote(listener: ListenerConfig) -> bool:
    """Return whether the certificate comes from an ACME server rather than from a PKI mount of this server."""
    return "://" in listener.tls_acme_ca_directory
