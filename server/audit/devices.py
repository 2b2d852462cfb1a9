"""The audit devices of a server: which there are, and how they are enabled and disabled."""

from __future__ import annotations

import asyncio
import logging
import secrets
import uuid
from collections.abc import Mapping
from dataclasses import field, replace
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

import orjson

from ...framework.clock import Clock
from ...framework.errors import InvalidRequest
from ...framework.metrics import Metrics
from ...framework.records import dataclass
from ...framework.storage import ReadView, View
from ...framework.stored_record import StoredRecord
from ...storage.transaction import on_commit
from ..mounts import plugins
from .channel import Channel
from .device import Device, DeviceFactory, Unusable
from .entry import Formatter
from .options import Options

if TYPE_CHECKING:
    from ...storage.store import Store, Transaction
    from ..config import AuditConfig, ServerConfig
    from ..namespaces.tenant import Tenant

_log = logging.getLogger(__name__)

_TABLE: Final = "core/audit/device/"
HEADERS: Final = "core/audit/headers"
_DEFAULT_HEADERS: Final = {"correlation-id": False, "user-agent": False, "x-correlation-id": False}
_SALT_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class Entry(StoredRecord):
    """An audit device as stored. ``path`` ends in a slash. ``declared`` devices come from the configuration file."""

    path: str
    type: str
    description: str = ""
    local: bool = False
    options: Mapping[str, str] = field(default_factory=dict)
    declared: bool = False
    salt: str = field(default_factory=lambda: secrets.token_hex(_SALT_BYTES), repr=False)

    @property
    def key(self) -> str:
        return _TABLE + quote(self.path.rstrip("/"), safe="")

    @property
    def file(self) -> str:
        """The file of a ``file`` device; empty for others, and if it keeps nothing."""
        path = self.options.get("file_path") or self.options.get("path", "")
        return path if self.type == "file" and path != "discard" else ""

    def shown(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in ("description", "local", "options", "path", "type")}

    def same_device(self, other: Entry) -> bool:
        return (self.type, dict(self.options), self.salt) == (other.type, dict(other.options), other.salt)


@dataclass(slots=True)
class Enabled:
    """An active device."""

    entry: Entry
    formatter: Formatter
    channel: Channel


class Devices:
    def __init__(self, config: ServerConfig, clock: Clock, metrics: Metrics) -> None:
        self._config = config
        self._clock = clock
        self._metrics = metrics
        self.devices: dict[str, Enabled] = {}  # the active ones, by path
        self.headers: Mapping[str, bool] = {}

    def failures(self) -> dict[str, str]:
        """Path and error of every device that currently fails."""
        return {path: each.channel.failure for path, each in self.devices.items() if each.channel.failure}

    async def _table(self, store: Store, *, active: bool) -> list[Entry]:
        """The current table of devices. A standby does not store the devices from its own configuration."""
        if active:
            return await store.run(lambda txn: self._reconciled(txn, txn))
        return await self._reconciled(store, None)

    async def _reconciled(self, view: ReadView, txn: View | None) -> list[Entry]:
        """Add devices to the stored table that are new in the configuration, and remove those no longer declared.
        ``txn`` stores the changes."""
        stored = {entry.path: entry for entry in await self._stored(view)}
        wanted = {entry.path: entry for entry in map(_declared, self._config.audits)}
        for path, entry in list(stored.items()):
            if entry.declared and path not in wanted:
                del stored[path]
                if txn is not None:
                    txn.delete(entry.key)
        for path, entry in wanted.items():
            known = stored.get(path)
            if known is not None:
                entry = replace(entry, salt=known.salt)
            if known != entry and txn is not None:
                txn.put(entry.key, entry.dump())
            stored[path] = entry
        return list(stored.values())

    async def _stored(self, view: ReadView) -> list[Entry]:
        found = [await view.get(_TABLE + name) for name in await view.list(_TABLE)]
        return [Entry.load(raw) for raw in found if raw is not None]

    async def reload(self, config: ServerConfig, tenant: Tenant | None) -> None:
        """SIGHUP: reopen files and connections, and apply the current configuration."""
        self._config = config
        if tenant is None:
            return
        await self.follow(tenant.store, active=tenant.namespaces.active)
        for each in list(self.devices.values()):
            if why := await each.channel.perform(each.channel.device.open):
                each.channel.fail(why)

    async def follow(self, store: Store, *, active: bool) -> None:
        """Update the active devices to what is stored and declared. ``active``: whether this node can write."""
        before = list(self.devices.items())
        self.headers = await self.stored_headers(store)
        entries = await self._table(store, active=active)
        for entry in entries:
            known = self.devices.get(entry.path)
            if known is not None and known.entry.same_device(entry) and not isinstance(known.channel.device, Unusable):
                known.entry = entry
                continue
            try:
                opened = await self._opened(entry, *await self._made(entry, Options(entry.options), is_new=False))
            except InvalidRequest as error:
                if known is not None:  # continue with its old settings
                    _log.error("audit device %s: %s", entry.path, error)
                    continue
                formatter = Formatter(Options({}), bytes.fromhex(entry.salt), prefixes=False)
                opened = await self._opened(entry, formatter, Unusable(str(error)))
            if not entry.declared and await store.get(entry.key) is None:  # disabled in the meantime
                await opened.channel.close()
                continue
            self._start(opened)
            if known is not None:
                await known.channel.close()
        there = {entry.path for entry in entries}
        for path, gone in before:
            if path not in there and self.devices.get(path) is gone:
                del self.devices[path]
                await gone.channel.close()

    async def _opened(self, entry: Entry, formatter: Formatter, device: Device) -> Enabled:
        """Prepare a device to be activated, even if it does not work now."""
        channel = Channel(entry.path, device, self._metrics)
        if why := await channel.perform(device.open):
            channel.fail(why)
        return Enabled(entry, formatter, channel)

    async def _made(self, entry: Entry, options: Options, *, is_new: bool) -> tuple[Formatter, Device]:
        """Create the formatter and the device. Only a new device is rejected for a pattern in Python's syntax."""
        prefixes = self._config.allow_audit_log_prefixing
        formatter = Formatter(options, bytes.fromhex(entry.salt), prefixes=prefixes, legacy_patterns=not is_new)
        for warning in formatter.warnings:
            _log.error("audit device %s: unsupported regular expression in %s", entry.path, warning)
        return formatter, await self._device(entry, options)

    async def _device(self, entry: Entry, options: Options) -> Device:
        if plugins.find("audit", entry.type) is None:
            raise InvalidRequest(f'unknown backend type: "{entry.type[:64]}"')
        factory: DeviceFactory = await asyncio.to_thread(plugins.load, "audit", entry.type)
        return await asyncio.to_thread(factory, options)

    # The API

    async def enable(self, store: Store, entry: Entry) -> list[str]:
        """Test a new device with an entry, store it and activate it. Returns the options that it does not have. Raises
        InvalidRequest."""
        self._check_free(entry.path)
        options = Options(entry.options)
        formatter, device = await self._made(entry, options, is_new=True)
        channel = Channel(entry.path, device, self._metrics)
        try:
            test = formatter.test(self._clock.time(), str(uuid.uuid4()))
            why = await channel.perform(device.open) or await channel.perform(lambda: device.write([test]))
            if why:
                raise InvalidRequest(f"audit backend failed test message: {why}")

            async def keep(txn: Transaction) -> None:
                self._check_free(entry.path)
                if await txn.get(entry.key) is not None:
                    raise InvalidRequest("path already in use")
                txn.put(entry.key, entry.dump())
                txn.on_commit(lambda: self._start(Enabled(entry, formatter, channel)))

            await store.run(keep)
        except BaseException:
            await channel.close()
            raise
        return options.ignored

    def _check_free(self, path: str) -> None:
        if any(other.startswith(path) or path.startswith(other) for other in self.devices):
            raise InvalidRequest("path already in use")

    def _start(self, device: Enabled) -> None:
        self.devices[device.entry.path] = device

    def disable(self, view: View, path: str) -> Channel | None:
        """Deactivate a device when the transaction commits. Returns its channel, to be closed afterwards. Raises
        InvalidRequest if the configuration declares it."""
        found = self.devices.get(path)
        if found is None:
            return None
        if found.entry.declared:
            raise InvalidRequest("cannot disable configuration-managed audit device")
        view.delete(found.entry.key)
        on_commit(view, lambda: self.devices.pop(path, None))
        return found.channel

    async def stored_headers(self, view: ReadView) -> dict[str, bool]:
        """Names of the request headers to record, in lower case, each with whether its values are hashed."""
        raw = await view.get(HEADERS)
        headers: dict[str, bool] = orjson.loads(raw) if raw else dict(_DEFAULT_HEADERS)
        return headers

    def set_headers(self, view: View, headers: Mapping[str, bool]) -> None:
        view.put(HEADERS, orjson.dumps(headers))

        def apply() -> None:
            self.headers = headers

        on_commit(view, apply)


def _declared(config: AuditConfig) -> Entry:
    path = config.path.strip("/") + "/"
    return Entry(path, config.type, config.description, config.local, dict(config.options), declared=True)
