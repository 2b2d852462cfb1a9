"""Notifications to systemd."""

import contextlib
import os
import socket


def notify_systemd(state: str) -> None:
    """Send a status notification to systemd (sd_notify(3)), if it started this process and expects notifications."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        sender.sendto(state.encode(), "\0" + address[1:] if address[0] == "@" else address)
