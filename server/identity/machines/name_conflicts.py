"""Keeps the server from taking a name for which a machine has certificates, with which it could pose as the server."""

from collections.abc import Iterable

from ....common.errors import InvalidRequest
from ....framework.storage import ReadView
from ...mounts.layout import ROOT, stored_namespaces
from ..credentials.machine_certificates import holders_in, stored_holders
from .certificate_names import ServerNames, is_server_name


async def forbid_machine_names(view: ReadView, hosts: Iterable[str]) -> None:
    """Raise InvalidRequest if a machine of any namespace has one of the server's new names. ``view`` is the store."""
    server_names = ServerNames(list(hosts), [])
    for namespace in (ROOT, *await stored_namespaces(view)) if server_names.hosts else ():
        async for _, holder in stored_holders(view, holders_in(namespace)):
            for name in holder.names:
                if is_server_name(name, server_names):
                    option = f" -namespace={namespace.path}" if namespace.path else ""
                    raise InvalidRequest(
                        f"the machine {holder.machine} has certificates for {name}, with which it could pose as the "
                        "server. Choose another name, or first revoke them with: "
                        f"caveau delete{option} identity/certificate-name/{name}"
                    )
