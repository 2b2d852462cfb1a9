"""Takes over the audit devices, with the salts with which they hash values."""

from __future__ import annotations

import asyncio
import secrets
from dataclasses import replace
from pathlib import Path

import orjson

from ...framework.files import obstacle
from ..audit.devices import HEADERS, Entry
from ..config import AuditConfig, ConfigError, ServerConfig
from ..process.parts import check_audits
from .old_namespace import OldNamespace


async def take_audit_devices(root: OldNamespace) -> None:
    for table in ("core/audit", "core/local-audit"):
        for device in (root.json(table) or {}).get("entries") or ():
            place = f"sys/audit/{device['path']}"
            options = {name: str(value) for name, value in (device.get("options") or {}).items()}
            given = AuditConfig(type=device["type"], path=device["path"], options=options)
            try:
                works = await asyncio.to_thread(_works, replace(root.tenant.current.config, audits=(given,)))
            except ConfigError as error:
                root.leave(place, str(error))
                continue
            if not works:
                root.leave(place, "its file cannot be written: requests are refused until one of the devices works")
            salt = root.server.barrier.get(f"audit/{device['uuid']}/salt") or secrets.token_bytes(32)
            entry = Entry(
                device["path"],
                device["type"],
                device.get("description") or "",
                bool(device.get("local")),
                options,
                salt=salt.hex(),
            )
            await root.tenant.store.change({entry.key: entry.dump()})
            root.took("sys/audit", 1)
    headers = root.json("sys/audited-headers-config/audited-headers") or {}
    hashed = {name.lower(): bool(each.get("hmac")) for name, each in headers.items()}
    await root.tenant.store.change({HEADERS: orjson.dumps(hashed)})
    root.took("sys/config/auditing/request-headers", len(headers))


def _works(config: ServerConfig) -> bool:
    """Whether this user can write the file of an audit device, if it has one. Raises ConfigError if the device cannot
    be created."""
    check_audits(config)
    options = config.audits[0].options
    file = Path(options.get("file_path") or options.get("path") or "")
    # One that is not absolute is ``stdout``, or known only where the server runs
    return not (file.is_absolute() and obstacle(file, creates_folders=True))
