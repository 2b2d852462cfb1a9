"""Notifications to systemd, and the specifiers in its unit files."""

import contextlib
import os
import re
import socket


def notify_systemd(state: str) -> None:
    """Send a status notification to systemd (sd_notify(3)), if it started this process and expects notifications."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        sender.sendto(state.encode(), "\0" + address[1:] if address[0] == "@" else address)


def expand_unit_name(text: str, name: str) -> str:
    """Replace the specifiers that systemd derives from the ``name`` of a service, and keep all others."""
    prefix, _, instance = name.partition("@")
    values = {"%n": f"{name}.service", "%N": name, "%p": prefix, "%i": instance, "%j": prefix.rpartition("-")[2]}
    values |= {specifier.upper(): values[specifier].replace("-", "/") for specifier in ("%p", "%i", "%j")}
    return re.sub("%.", lambda match: values.get(match[0], match[0]), text)
