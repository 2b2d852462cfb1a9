#!/opt/caveau/bin/python -IS
"""The container's health check. It exits with 0 if the server responds, even if it is sealed, because a sealed server
is waiting for operators and a restart would not help.

It probes the sockets on which the server listens, so it needs neither an address nor a certificate. A TLS listener
rejects the plain HTTP request, which counts as a response.
"""

import os
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

CAVEAU = "/opt/caveau/bin/caveau"
NAMES = {b"vault", b"bao", b"caveau"}
REQUEST = b"GET /v1/sys/health HTTP/1.1\r\nHost: localhost\r\nX-Vault-Request: true\r\nConnection: close\r\n\r\n"
FAILURE_STATUSES = {b"500", b"502", b"504"}
LISTENING = "0A"
TIMEOUT_SECONDS = 5


def server_processes() -> Iterator[Path]:
    """Yield the /proc directory of each server process."""
    for directory in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has just exited
            words = (directory / "cmdline").read_bytes().split(b"\0")
            if b"server" in words and NAMES & {os.path.basename(word) for word in words[:2]}:
                yield directory


def listening_addresses(process: Path) -> list[tuple[socket.AddressFamily, str, int]]:
    """Return the TCP addresses on which the process listens. With host networking, other processes' sockets are
    filtered out.
    """
    owner = process.stat()
    if not os.geteuid() and owner.st_uid:  # only the same user can see its file descriptors
        os.setgroups([])
        os.setresgid(owner.st_gid, owner.st_gid, owner.st_gid)
        os.setresuid(owner.st_uid, owner.st_uid, owner.st_uid)
    files = {os.readlink(file) for file in (process / "fd").iterdir() if file.is_symlink()}
    listening = []
    for name, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        for line in (process / "net" / name).read_text().splitlines()[1:]:
            fields = line.split()
            if fields[3] == LISTENING and f"socket:[{fields[9]}]" in files:
                ip, port = fields[1].split(":")
                words = [int(ip[offset : offset + 8], 16) for offset in range(0, len(ip), 8)]
                listening.append((family, str(ip_address(struct.pack(f"={len(words)}I", *words))), int(port, 16)))
    return listening


def is_responding(family: socket.AddressFamily, ip: str, port: int) -> bool:
    """Return whether an HTTP server at the address responds with anything but 500, 502 or 504."""
    try:
        with socket.socket(family) as connection:
            connection.settimeout(TIMEOUT_SECONDS)
            connection.connect((ip, port))
            connection.sendall(REQUEST)
            status = connection.recv(64).split(maxsplit=2)
    except OSError:
        return False
    return len(status) > 1 and status[0].startswith(b"HTTP/") and status[1] not in FAILURE_STATUSES


def main() -> int:
    listening = []
    for process in server_processes():
        with suppress(OSError):
            listening += listening_addresses(process)
    if listening:
        return 0 if any(is_responding(*address) for address in listening) else 1
    # An agent, or a server with only a Unix socket. Exit code 2 means that the server is sealed.
    status = subprocess.run([CAVEAU, "status"], capture_output=True)  # noqa: S603 - ours
    return 0 if status.returncode in (0, 2) else 1


if __name__ == "__main__":
    sys.exit(main())
