"""Collects the names under which clients reach the server, because no machine may get a certificate for them."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from cryptography import x509

from ...framework.toolkit.intact_reads import get_intact
from ..identity.machines.certificate_names import ServerNames
from ..mounts.layout import LISTENER_CERTIFICATES
from .scope import Scope

_EXTENSION_ERRORS = ValueError, x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType


async def server_names(s: Scope) -> ServerNames:
    """Return the names of all nodes. Of one that is down, only the address and a self-issued certificate are known."""
    config, ha = s.core.config, s.core.ha
    names = [socket.gethostname(), *s.core.public_address.value.names]
    names += [name for listener in config.listeners for name in listener.tls_acme_domains]
    addresses = [config.api_addr, config.cluster_addr]
    if ha is not None:
        members = await ha.members()
        nodes = [
            node for node in await asyncio.gather(*(ha.fetch_node_info(each, again=False) for each in members)) if node
        ]
        names += [node.hostname for node in nodes]
        addresses += [*(member.address for member in members), *(node.api_addr for node in nodes)]
    names += [urlsplit(f"//{address.rpartition('//')[2]}").hostname or "" for address in addresses]
    return ServerNames(names, [name for each in await _listener_certificates(s) for name in _certified_names(each)])


def _certified_names(certificate: x509.Certificate) -> list[str]:
    """The common name counts too, because curl and Python accept it in a certificate without DNS names."""
    names: list[str] = []
    with suppress(*_EXTENSION_ERRORS):
        names += [str(each.value) for each in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        names += extension.value.get_values_for_type(x509.DNSName)
    return names


async def _listener_certificates(s: Scope) -> list[x509.Certificate]:
    """Return the certificates in this node's files, and those that a PKI mount has issued to any node."""
    certificates, store = [], s.tenant.store
    for listener in s.core.config.listeners:
        with suppress(OSError, ValueError, x509.InvalidVersion):  # It has no TLS, or reports that problem itself.
            pem = await asyncio.to_thread(Path(listener.tls_cert_file).read_bytes)
            certificates.append(x509.load_pem_x509_certificate(pem))
    for name in await store.list(LISTENER_CERTIFICATES):
        if stored := await get_intact(store, LISTENER_CERTIFICATES + name):
            certificate = x509.load_pem_x509_certificate(stored)
            if certificate.not_valid_after_utc.timestamp() > s.tenant.clock.time():  # A retired node's entry stays.
                certificates.append(certificate)
    return certificates
