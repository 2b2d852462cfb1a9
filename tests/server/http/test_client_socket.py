"""The client connection below the HTTP layer."""

import asyncio
import errno
import socket
from types import SimpleNamespace

from caveau.server.http.client_socket import ClientSocket


class DisconnectedSocket(socket.socket):
    """A socket whose peer has disconnected, on which macOS rejects ``setsockopt``."""

    def setsockopt(self, *_: object) -> None:
        raise OSError(errno.EINVAL, "Invalid argument")


async def test_a_client_may_disconnect_immediately() -> None:
    with DisconnectedSocket() as sock:
        extra_info = {"socket": sock, "peername": ("127.0.0.1", 4711)}
        connection = ClientSocket(asyncio.get_running_loop(), None)
        connection.connection_made(SimpleNamespace(get_extra_info=extra_info.get))
        assert connection.client == "127.0.0.1"
