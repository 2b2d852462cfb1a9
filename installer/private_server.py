"""A temporary server with an additional Unix socket, over which the setup sends all of its credentials.

Any local user can take the TCP port while the server restarts, and TLS does not tell them from the server: there is
none behind a proxy, and the server's CA also issues certificates to its users. The socket exists only during the
setup, so the service and its configuration need no change.
"""

import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import override

from ..cli.service_environment import service_variables
from ..common.host.files import write_private
from . import configuration
from .first_login import AdminClient
from .service import ChildProcessService, Service
from .site import SERVICE_USER, Site

_MAX_PARENT_BYTES = 64  # the whole path of a socket is limited to 103 bytes on macOS


class PrivateServer(ChildProcessService):
    """``directory`` must be accessible only to the server's user. See ``private_server``."""

    def __init__(self, site: Site, directory: Path) -> None:
        super().__init__(site)
        socket, self._listener_file = directory / "api.sock", directory / "listener.hcl"
        listener = f'listener "unix" {{\n  address = {configuration.quote_hcl(socket)}\n}}\n'
        write_private(self._listener_file, listener.encode(), 0o644)
        self.admin = AdminClient(site, socket)

    @override
    def start(self, *, restart: bool, arguments: Sequence[str] = ()) -> None:
        super().start(restart=restart, arguments=[f"-config={self._listener_file}", *arguments])

    def restart(self, *arguments: str) -> None:
        """Start the server again with additional arguments, and wait until it is ready. Raises CommandError."""
        self.start(restart=True, arguments=arguments)
        self.admin.wait_until_ready(self)

    @contextmanager
    def replacing(self, service: Service) -> Iterator[None]:
        """Keep ``service`` stopped during the block, in which this server can be started, unless it is this server."""
        if service is self:
            yield
            return
        service.stop()
        try:
            yield
        finally:
            self.stop()
            service.start(restart=False)


@contextmanager
def private_server(site: Site) -> Iterator[PrivateServer]:
    """Yield a server that is not started yet. It is stopped and its socket removed afterwards. Raises OSError."""
    parent = Path(tempfile.gettempdir())
    if site.system or len(bytes(parent)) > _MAX_PARENT_BYTES:  # the service's user may have no access to root's TMPDIR
        parent = Path("/tmp")  # noqa: S108
    with (
        tempfile.TemporaryDirectory(prefix="caveau-", dir=parent) as directory,
        service_variables([site.config_file], user=SERVICE_USER) as variables,
    ):
        server = PrivateServer(site, Path(directory))
        server.environment |= variables
        if site.system:
            shutil.chown(directory, SERVICE_USER)
        try:
            yield server
        finally:
            server.stop()
