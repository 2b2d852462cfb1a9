"""Collects the names under which clients reach the server, because no machine may get a certificate for them."""

import asyncio
import socket
from urllib.parse import urlsplit

from ..identity.machines.certificate_names import ServerNames
from ..namespaces import listener_names
from .scope import Scope


async def server_names(s: Scope) -> ServerNames:
    """Return the names of all nodes. Of one that is down, only the address and a self-issued certificate are known."""
    config, ha = s.core.config, s.core.ha
    names = [socket.gethostname(), *s.core.public_address.value.names]
    names += [name for listener in config.listeners for name in listener.tls_acme_domains]
    addresses = [config.api_addr, config.cluster_addr]
    certified = await listener_names.names_in_files(config.listeners)
    if ha is not None:
        members = await ha.members()
        nodes = [node for node in await asyncio.gather(*map(ha.fetch_node_info, members)) if node]
        names += [node.hostname for node in nodes]
        certified += [name for node in nodes for name in node.certified_names]
        addresses += [*(member.address for member in members), *(node.api_addr for node in nodes)]
    names += [urlsplit(f"//{address.rpartition('//')[2]}").hostname or "" for address in addresses]
    certified += await listener_names.issued_names(s.tenant.store, s.tenant.clock.time())
    return ServerNames(names, certified)
