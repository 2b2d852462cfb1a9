"""Creates the listening TCP and Unix sockets of listeners."""

import contextlib
import errno
import os
import socket
import stat
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from ..config import ConfigError, ListenerConfig, split_address

BACKLOG = 1024
_IP_FREEBIND = 15  # ip(7); the socket module lacks it

_BIND_REASONS = {
    errno.EADDRINUSE: "address already in use; stop the other process or choose another address",
    errno.EADDRNOTAVAIL: "the address is not assigned to this machine; if it appears later, set free_bind = true",
    errno.EACCES: "permission denied; ports below 1024 require the CAP_NET_BIND_SERVICE capability",
}


class AddressInUse(ConfigError):
    """Another socket is bound to the address of a listener."""


@contextlib.contextmanager
def bind_early(addresses: Iterable[str]) -> Iterator[dict[str, socket.socket]]:
    """Listen on TCP addresses while the server's code is imported, so that early clients wait and are not refused.

    Yields the sockets by address, and closes those that are still in the dictionary when the block exits. An address
    that cannot be bound is skipped: its listener tries again later, and reports the error.
    """
    sockets: dict[str, socket.socket] = {}
    try:
        for address in dict.fromkeys(addresses):
            with contextlib.suppress(OSError, ValueError):
                sockets[address] = listening_socket(*split_address(address))
        yield sockets
    finally:
        for unused in sockets.values():
            unused.close()


def tcp_socket(config: ListenerConfig) -> socket.socket:
    """Create the listening TCP socket of a listener. Raises ConfigError, with a hint, if the address cannot be
    bound.
    """
    host, port = split_address(config.address)
    try:
        return listening_socket(host, port, free_bind=config.free_bind)
    except OSError as error:
        reason = _BIND_REASONS.get(error.errno or 0) or error.strerror or str(error)
        raise _listen_error(config, error, f"{config.address}: {reason}") from None


def listening_socket(host: str, port: int, *, listen: bool = True, free_bind: bool = False) -> socket.socket:
    """Create a TCP socket that listens on ``host``, or on all addresses if it is empty. Raises OSError on failure.

    As in Go, IPv4 is preferred if a name has several addresses. Without ``listen``, the socket is only bound, and the
    system rejects connections until the caller calls its ``listen`` method. With ``free_bind``, the address need not
    exist yet.
    """
    if is_dual_stack := host in ("", "::") and socket.has_dualstack_ipv6():
        family, host = socket.AF_INET6, "::"
    else:
        candidates = socket.getaddrinfo(host or "0.0.0.0", port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)  # noqa: S104
        family, _, _, _, address = min(candidates, key=lambda candidate: candidate[0] != socket.AF_INET)
        host = str(address[0])
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not is_dual_stack)
        if free_bind:
            if sys.platform != "linux":
                raise OSError(errno.ENOPROTOOPT, "free_bind requires Linux")
            sock.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)  # It applies to IPv6 too.
        sock.bind((host, port))
        if listen:
            sock.listen(BACKLOG)
    except BaseException:
        sock.close()
        raise
    return sock


def unix_socket(config: ListenerConfig) -> socket.socket:
    """Create the listening Unix socket of a listener. Raises ConfigError on failure.

    The socket starts out accessible to its owner alone, so that only the configured users ever have access.
    """
    path = Path(config.address)
    listening = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        _remove_stale(path)
        mask = os.umask(0o177)
        try:
            listening.bind(str(path))
        finally:
            os.umask(mask)
        _set_owner(path, config)
        path.chmod(config.socket_mode)
        listening.listen(BACKLOG)
    except (OSError, KeyError) as error:
        listening.close()
        reason = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
        raise _listen_error(config, error, f"{path}: {reason}") from None
    return listening


def _listen_error(config: ListenerConfig, cause: Exception, details: str) -> ConfigError:
    error_class = AddressInUse if isinstance(cause, OSError) and cause.errno == errno.EADDRINUSE else ConfigError
    return error_class(f"{config.origin or 'listener'}: cannot listen on {details}", origin=config.origin)


def _remove_stale(path: Path) -> None:
    """Remove a socket file left by a server that is no longer running.

    Raises OSError if the file is not a socket, or if a process still holds it, even one that denies this user or speaks
    another protocol.
    """
    try:
        if not stat.S_ISSOCK(path.stat().st_mode):
            raise FileExistsError(errno.EEXIST, "the file exists and is not a socket")
    except FileNotFoundError:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        if probe.connect_ex(str(path)) != errno.ECONNREFUSED:
            raise OSError(errno.EADDRINUSE, "address already in use")
    path.unlink()


def _set_owner(path: Path, config: ListenerConfig) -> None:
    """Change the socket's owner to the configured ``socket_user`` and ``socket_group``, if they are set."""
    from ...common.host.owners import resolve_owner

    user, group = config.socket_user, config.socket_group
    if not user and not group:
        return
    try:
        uid, gid = resolve_owner(user, group, "socket_")
    except ValueError as error:
        raise OSError(errno.EINVAL, str(error)) from None
    os.chown(path, uid, gid)
