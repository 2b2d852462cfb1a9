"""Builds minimal audit log lines."""

import json
from typing import Any

from caveau.common.clock import rfc3339

START = 1_750_000_000.0


def line(time: float = START, name: str = "userpass-alice", path: str = "secret/data/x", **overrides: Any) -> bytes:
    """Build the response entry of a successful read from 10.0.0.1. ``overrides`` replace request fields or set
    ``error``.
    """
    error = overrides.pop("error", "")
    request = {"id": "1", "operation": "read", "mount_point": "secret/", "path": path, "remote_address": "10.0.0.1"}
    entry = {
        "time": rfc3339(time),
        "type": "response",
        "auth": {"client_token": "hmac-sha256:00", "display_name": name, "policies": ["default"]},
        "request": request | overrides,
        "response": {} if error else {"data": {"data": {"a": "hmac-sha256:01"}}},
    } | ({"error": error} if error else {})
    return json.dumps(entry).encode() + b"\n"
