"""Migrates the audit devices, including their HMAC salts."""

import asyncio
import secrets
from dataclasses import replace
from pathlib import Path

import orjson

from ....common.host.files import unwritable_reason
from ...audit.devices import HEADERS_KEY, Entry
from ...config import AuditConfig, ConfigError, ServerConfig
from ...process.parts import check_audits
from .old_namespace import OldNamespace


async def migrate_audit_devices(root: OldNamespace) -> None:
    """Migrate the audit devices and the audited request headers, and report devices that will not work."""
    for table in ("core/audit", "core/local-audit"):
        for device in (root.json(table) or {}).get("entries") or ():
            api_path = f"sys/audit/{device['path']}"
            options = {name: str(value) for name, value in (device.get("options") or {}).items()}
            audit_config = AuditConfig(type=device["type"], path=device["path"], options=options)
            try:
                is_writable = await asyncio.to_thread(
                    _is_device_writable, replace(root.tenant.current.config, audits=(audit_config,))
                )
            except ConfigError as error:
                root.warn(api_path, str(error))
                continue
            if not is_writable:
                root.warn(
                    api_path,
                    "its log file cannot be written: requests are rejected until at least one audit device works",
                )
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
            root.record_migrated("sys/audit", 1)
    headers = root.json("sys/audited-headers-config/audited-headers") or {}
    hmac_by_header = {name.lower(): bool(header_config.get("hmac")) for name, header_config in headers.items()}
    await root.tenant.store.change({HEADERS_KEY: orjson.dumps(hmac_by_header)})
    root.record_migrated("sys/config/auditing/request-headers", len(headers))


def _is_device_writable(config: ServerConfig) -> bool:
    """Return whether this user can write the audit device's file, or True if it has none.

    Raises ConfigError if the device's configuration is invalid.
    """
    check_audits(config)
    options = config.audits[0].options
    file = Path(options.get("file_path") or options.get("path") or "")
    # A relative path is either ``stdout`` or depends on the server's working directory, so it cannot be checked.
    return not (file.is_absolute() and unwritable_reason(file, creates_directories=True))
