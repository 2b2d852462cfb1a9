"""The further listeners of a server behind a reverse proxy, and the proxy's configuration for them."""

import re
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import IPv4Interface
from typing import NamedTuple
from urllib.parse import urlsplit

from ..cli.errors import CommandError
from ..cli.flags import Flags
from .site import is_port_in_use

FLAGS = ("proxy-container", "login-listener")
_LOGIN_PORT_OFFSET = 2  # the cluster port is in between
_LISTENER = re.compile(r'(?ms)^# For caveau setup -([\w-]+)(?:=(\S+))?\nlistener "tcp" \{\n.*?^\}\n\n?')


class ProxyListeners(NamedTuple):
    """``container`` is the proxy's address in a Docker bridge network, or None for a proxy on the host's network."""

    container: IPv4Interface | None = None
    has_login_listener: bool = False

    @classmethod
    def from_config(cls, text: str) -> ProxyListeners:
        """Read the listeners that ``render`` has written. The owner's own ones are ignored."""
        return cls.from_metadata(dict(_LISTENER.findall(text)))

    @classmethod
    def from_metadata(cls, metadata: Mapping[str, str]) -> ProxyListeners:
        container = None
        with suppress(CommandError):
            container = _parse_container(metadata.get("proxy-container", ""))
        return cls(container, "login-listener" in metadata)

    @property
    def metadata(self) -> dict[str, str]:
        container = {"proxy-container": str(self.container)} if self.container else {}
        return container | ({"login-listener": "true"} if self.has_login_listener else {})

    @property
    def host(self) -> str:
        """The address at which the proxy reaches the server. Docker's default gateway is a network's first address."""
        return str(self.container.network[1]) if self.container else "127.0.0.1"

    def with_flags(self, flags: Flags, port: int) -> ProxyListeners:
        """Apply the flags that are set. Raises CommandError."""
        new = self
        if flags.is_set("proxy-container"):
            new = new._replace(container=_parse_container(flags.get_string("proxy-container")))
        if flags.is_set("login-listener"):
            new = new._replace(has_login_listener=flags.get_bool("login-listener"))
        login_port = port + _LOGIN_PORT_OFFSET
        if (
            new.has_login_listener
            and not self.has_login_listener
            and (login_port > 65535 or is_port_in_use(login_port))
        ):
            raise CommandError(f"-login-listener needs port {login_port}, which is not available", 1)
        return new

    def describe(self, port: int) -> str:
        login = f", and from the internet to port {port + _LOGIN_PORT_OFFSET}" if self.has_login_listener else ""
        return f"http://{self.host}:{port}{login}"

    def render(self, port: int) -> str:
        """Return the listener blocks. They reject every request that does not come from the proxy."""
        shared = {"tls_disable": "true", "x_forwarded_for_authorized_addrs": '"127.0.0.1"'}
        blocks: dict[str, dict[str, str]] = {}
        if self.container:
            shared |= {"x_forwarded_for_authorized_addrs": f'"{self.container.ip}"', "free_bind": "true"}
            blocks[f"proxy-container={self.container}"] = {"address": f'"{self.host}:{port}"'}
        if self.has_login_listener:
            blocks["login-listener"] = {"address": f'"{self.host}:{port + _LOGIN_PORT_OFFSET}"', "role": '"login"'}
        return "".join(
            f'# For caveau setup -{flag}\nlistener "tcp" {{\n{format_directives(own | shared)}}}\n\n'
            for flag, own in blocks.items()
        )

    def caddyfile(self, url: str, port: int) -> str:
        """Return Caddy's site block. Caddy rejects it until the owner has replaced ``HOME_SUBNET``."""
        lines = [f"reverse_proxy {self.host}:{port}"]
        if self.has_login_listener:
            lines = ["@home remote_ip HOME_SUBNET", f"reverse_proxy @home {self.host}:{port}"]
            lines += [f"reverse_proxy {self.host}:{port + _LOGIN_PORT_OFFSET}"]
        parts = urlsplit(url)
        if parts.path:
            lines = [f"handle_path {parts.path}/* {{", *(f"  {line}" for line in lines), "}"]
        return "\n".join([f"{parts.netloc} {{", *(f"  {line}" for line in lines), "}"])


def without_listeners(config: str) -> str:
    """Remove the blocks of ``ProxyListeners.render`` from the text of a configuration file."""
    return _LISTENER.sub("", config)


def format_directives(directives: dict[str, str]) -> str:
    width = max(map(len, directives))
    return "".join(f"  {name:<{width}} = {value}\n" for name, value in directives.items())


def _parse_container(text: str) -> IPv4Interface | None:
    if not text:
        return None
    with suppress(ValueError):
        container = IPv4Interface(text)
        network = container.network
        if network.is_private and network.prefixlen <= 30 and network[1] < container.ip < network[-1]:
            return container
    raise CommandError(
        "-proxy-container must be the container's private IPv4 address with the prefix length of its network, such as "
        "172.30.0.2/24. The network's first address is the gateway's",
        1,
    )
