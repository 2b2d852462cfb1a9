"""Where the server of this machine keeps its files, and by which names others reach it."""

from __future__ import annotations

import errno
import os
import re
import socket
from pathlib import Path
from typing import NamedTuple

from ..errors import CommandError
from ..flags import Flags

USER = "caveau"
_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?|[0-9a-fA-F:]*:[0-9a-fA-F:.]*")


class Site(NamedTuple):
    """``config`` and ``state`` are folders. ``system``: whether the server belongs to the machine, not to a user."""

    config: Path
    state: Path
    system: bool
    names: tuple[str, ...]
    port: int

    @classmethod
    def of(cls, flags: Flags) -> Site:
        """The site that root sets up for the machine if it runs systemd, else the one of this user. Raises
        CommandError."""
        names = flags.texts("name")
        for name in names:
            if not _NAME.fullmatch(name):
                raise CommandError(f"-name must be a name or an address, such as vault.home or 192.168.1.5: {name}", 1)
        port = flags.number("port") or 8200
        if not 1024 <= port < 65535:
            raise CommandError("-port must be from 1024 to 65534", 1)
        names = list(dict.fromkeys([*names, *_own_names()]))
        if os.geteuid() == 0 and Path("/run/systemd/system").is_dir():
            return cls(Path("/etc/caveau"), Path("/var/lib/caveau"), True, tuple(names), port)
        config = os.environ.get("XDG_CONFIG_HOME") or "~/.config"
        state = os.environ.get("XDG_DATA_HOME") or "~/.local/share"
        folders = [Path(each).expanduser().absolute() / "caveau" for each in (config, state)]
        return cls(folders[0], folders[1], False, tuple(names), port)

    @property
    def file(self) -> Path:
        """The configuration file."""
        return self.config / "caveau.hcl"

    @property
    def unseal_key(self) -> Path:
        return self.config / "unseal.key"

    @property
    def password(self) -> Path:
        """The first password of the administrator. The file exists until somebody has seen it."""
        return self.config / "admin.password"

    @property
    def authority(self) -> Path:
        """The certificate of the authority that issues those of the server."""
        return self.config / "ca.pem"

    @property
    def data(self) -> Path:
        return self.state / "data"

    @property
    def snapshots(self) -> Path:
        return self.state / "snapshots"

    @property
    def systemctl(self) -> str:
        return "systemctl" if self.system else "systemctl --user"

    @property
    def local(self) -> str:
        """The address for clients on this machine."""
        return f"https://127.0.0.1:{self.port}"

    @property
    def address(self) -> str:
        """The address for clients on other machines."""
        host = self.names[0] if self.names else "127.0.0.1"
        return f"https://{f'[{host}]' if ':' in host else host}:{self.port}"


def is_taken(port: int) -> bool:
    """Whether a program listens on a port."""
    with socket.socket() as trial:
        trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            trial.bind(("0.0.0.0", port))  # noqa: S104  # as the server
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return True
    return False


def _own_names() -> list[str]:
    """How other machines reach this one, the best name first."""
    host = socket.gethostname()
    if not _NAME.fullmatch(host) or host == "localhost":
        host = ""
    names = [host] if "." in host else []
    if host and not names and Path("/run/avahi-daemon/pid").exists():  # it answers for this name in the network
        names.append(f"{host}.local")
    return [*names, *_addresses(), *([host] if host and host not in names else [])]


def _addresses() -> list[str]:
    """The IPv4 addresses of the interface that leads to other networks. Those of containers are left out."""
    import psutil

    try:
        routes = [line.split() for line in Path("/proc/net/route").read_text().splitlines()[1:]]
    except OSError:
        return []
    outside = {route[0] for route in routes if route[1] == "00000000"}
    return [
        each.address
        for name, found in psutil.net_if_addrs().items()
        if name in outside
        for each in found
        if each.family == socket.AF_INET
    ]
