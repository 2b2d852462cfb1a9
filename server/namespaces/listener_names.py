"""Reads the names in the certificates of the server's listeners, with which someone could impersonate the server."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import get_intact
from ..config import ListenerConfig
from ..mounts.layout import LISTENER_CERTIFICATES


class _Certified(NamedTuple):
    names: tuple[str, ...] = ()
    expire_time: float = 0.0


async def issued_names(view: ReadView, now: float) -> list[str]:
    """Return the names that a PKI mount has certified for any node. The entry of a retired node stays."""
    stored = [await get_intact(view, LISTENER_CERTIFICATES + name) for name in await view.list(LISTENER_CERTIFICATES)]
    return [name for each in map(_parse, filter(None, stored)) if each.expire_time > now for name in each.names]


async def names_in_files(listeners: Iterable[ListenerConfig]) -> list[str]:
    """Return the names in this node's certificate files."""
    names = list[str]()
    for listener in listeners:
        with suppress(OSError):  # It has no TLS, or reports that problem itself.
            names += _parse(await asyncio.to_thread(Path(listener.tls_cert_file).read_bytes)).names
    return names


def _parse(pem: bytes) -> _Certified:
    """The common name counts too, because curl and Python accept it in a certificate without DNS names."""
    from cryptography import x509  # a server without TLS does not load it

    names, expire_time = list[str](), 0.0
    errors = x509.InvalidVersion, x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType
    with suppress(ValueError, *errors):
        certificate = x509.load_pem_x509_certificate(pem)
        expire_time = certificate.not_valid_after_utc.timestamp()
        names += [str(each.value) for each in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]
        alternatives = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        names += alternatives.get_values_for_type(x509.DNSName)
        names += map(str, alternatives.get_values_for_type(x509.IPAddress))
    return _Certified(tuple(names), expire_time)
