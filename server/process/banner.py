"""The startup banner, which shows a server's addresses and settings."""

import platform
from collections.abc import Sequence
from dataclasses import replace

from ... import __version__
from ...common.logs import logs
from ..config import ServerConfig, cluster_address
from ..http.listeners import Listener


def banner(config: ServerConfig, listeners: Sequence[Listener], cluster_addr: str) -> str:
    """Format the startup banner. ``cluster_addr`` is the address for other nodes, or empty if there is none."""
    rows = {
        "Api Address": config.api_addr,
        "Log Level": logs.level(),
        "Python Version": platform.python_version(),
        "Recovery Mode": "false",
        "Storage": config.storage.type if config.storage else "",
        "Version": f"Caveau v{__version__}",
    }
    if cluster_addr:
        rows["Cluster Address"] = cluster_addr
    for number, listener in enumerate(listeners, 1):
        rows[f"Listener {number}"] = _describe_listener(listener)
    lines = [f"{name:>24}: {rows[name]}" for name in sorted(rows)]
    return "\n".join(["==> Caveau server configuration:", "", *lines, ""])


def _describe_listener(listener: Listener) -> str:
    """Format a listener for the banner as its type and main settings, such as ``tcp (addr: "127.0.0.1:8200", ...)``."""
    config = listener.config
    settings = {"addr": listener.address}
    if config.type == "tcp":
        settings["cluster address"] = cluster_address(replace(config, address=listener.address))
        settings["tls"] = "disabled" if config.tls_disable else "enabled"
    settings |= {
        "max_request_duration": f"{config.max_request_duration:g}s",
        "max_request_size": str(config.max_request_size),
    }
    return f"{config.type} (" + ", ".join(f'{name}: "{settings[name]}"' for name in sorted(settings)) + ")"
