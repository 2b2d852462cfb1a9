"""The file locations, host names and port of the server on this machine."""

import errno
import os
import re
import socket
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from ..cli.errors import CommandError
from ..cli.flags import Flags
from ..common.host.paths import exists, is_directory

if TYPE_CHECKING:
    from ..server.config import ServerConfig

SERVICE_USER = "caveau"
LOCAL_NAMES = ("localhost", "127.0.0.1")
_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?|[0-9a-fA-F:]*:[0-9a-fA-F:.]*")


class Site(NamedTuple):
    """The layout of an installation. ``config`` and ``state`` are directories.

    ``system`` is true for a system service, and false for a server that belongs to a user.
    """

    config: Path
    state: Path
    system: bool
    names: tuple[str, ...]
    port: int

    @classmethod
    def from_flags(cls, flags: Flags) -> Site:
        """Build the site from the flags: system-wide for root with systemd, and otherwise in the user's XDG
        directories.

        Raises CommandError if ``-name`` or ``-port`` is invalid.
        """
        names = flags.get_strings("name")
        for name in names:
            check_name("name", name)
        port = flags.get_int("port") or 8200
        if not 1024 <= port < 65535:
            raise CommandError("-port must be from 1024 to 65534", 1)
        names = list(dict.fromkeys([*names, *machine_names()]))
        if os.geteuid() == 0 and is_directory(Path("/run/systemd/system")):
            return cls(Path("/etc/caveau"), Path("/var/lib/caveau"), True, tuple(names), port)
        config = os.environ.get("XDG_CONFIG_HOME") or "~/.config"
        state = os.environ.get("XDG_DATA_HOME") or "~/.local/share"
        directories = [Path(base).expanduser().absolute() / "caveau" for base in (config, state)]
        return cls(directories[0], directories[1], False, tuple(names), port)

    @property
    def config_file(self) -> Path:
        """The path of the configuration file."""
        return self.config / "caveau.hcl"

    @property
    def unseal_key(self) -> Path:
        return self.config / "unseal.key"

    @property
    def password_file(self) -> Path:
        """The file with the initial admin password. It exists until the password has been shown to the user."""
        return self.config / "admin.password"

    @property
    def notify_urls(self) -> Path:
        return self.config / "notify.urls"

    @property
    def ca_file(self) -> Path:
        """The file with the certificate of the CA that issues the server's certificates."""
        return self.config / "ca.pem"

    @property
    def certificate_copy(self) -> Path:
        """The system service's copy of an external certificate and its key."""
        return self.config / "tls-copy.pem"

    @property
    def certificate_source(self) -> Path:
        """The file that names the originals of ``certificate_copy``."""
        return self.config / "tls-source.json"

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
    def address(self) -> str:
        """The default public address."""
        return f"https://{authority(self.names[0].lower() if self.names else '127.0.0.1', self.port)}"


def authority(host: str, port: int | None) -> str:
    """Return a host and an optional port as they appear in a URL."""
    return (f"[{host}]" if ":" in host else host) + (f":{port}" if port else "")


def load_config(site: Site) -> ServerConfig:
    """Read the configuration file. Raises CommandError if it is invalid."""
    from ..server.config import ConfigError, check, load

    try:
        return check(load([str(site.config_file)]))
    except ConfigError as error:
        raise CommandError(str(error), 1) from None


def check_name(flag: str, name: str) -> str:
    """Return the value of a flag. Raises CommandError unless it is a host name or an IP address."""
    if not _is_name(name):
        raise CommandError(
            f"-{flag} must be a host name or an IP address, such as vault.home or 192.168.1.5: {name}", 1
        )
    return name


def _is_name(name: str) -> bool:
    from ..server.config.public_address import is_host

    return bool(_NAME.fullmatch(name)) and is_host(name)


def is_port_in_use(port: int) -> bool:
    """Return whether a TCP port is already in use."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("0.0.0.0", port))  # noqa: S104  # as the server
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return True
    return False


def machine_names() -> list[str]:
    """Return this machine's host names and IP addresses, with the most suitable for clients first."""
    host = socket.gethostname()
    if not _is_name(host) or host == "localhost":
        host = ""
    names = [host] if "." in host else []
    if host and not names and exists(Path("/run/avahi-daemon/pid")):  # Avahi publishes this name with mDNS
        names.append(f"{host}.local")
    return [*names, *_default_route_addresses(), *([host] if host and host not in names else [])]


def _default_route_addresses() -> list[str]:
    """Return the IPv4 addresses of the interfaces with a default route, which excludes container networks."""
    import psutil

    try:
        routes = [line.split() for line in Path("/proc/net/route").read_text().splitlines()[1:]]
    except OSError:
        return []
    default_interfaces = {route[0] for route in routes if route[1] == "00000000"}
    return [
        address.address
        for name, addresses in psutil.net_if_addrs().items()
        if name in default_interfaces
        for address in addresses
        if address.family == socket.AF_INET
    ]
