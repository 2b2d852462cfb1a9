"""The table of a server's audit devices: loading, enabling and disabling them."""

import asyncio
import logging
import secrets
import uuid
from collections.abc import Mapping
from dataclasses import field, replace
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

import orjson

from ...common.clock import Clock
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.metrics import Metrics
from ...framework.storage import ReadView, View
from ...framework.stored_record import StoredRecord
from ...storage.transactions.transaction import on_commit
from ..mounts import plugins
from .channel import Channel
from .device import Device, DeviceFactory, UnusableDevice
from .options import Options

if TYPE_CHECKING:
    from ...storage.transactions.store import Store, Transaction
    from ..config import AuditConfig, ServerConfig
    from ..namespaces.tenant import Tenant
    from .entry import Formatter
    from .file import FileDevice

_log = logging.getLogger(__name__)

DEVICE_PREFIX: Final = "core/audit/device/"
HEADERS_KEY: Final = "core/audit/headers"
_DEFAULT_HEADERS: Final = {"correlation-id": False, "user-agent": False, "x-correlation-id": False}
_SALT_BYTES: Final = 32


@record_class(frozen=True, slots=True)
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
        return DEVICE_PREFIX + quote(self.path.rstrip("/"), safe="")

    @property
    def file(self) -> str:
        """The path of a ``file`` device's log. It is empty for other types and for ``discard``."""
        path = self.options.get("file_path") or self.options.get("path", "")
        return path if self.type == "file" and path != "discard" else ""

    def to_api(self) -> dict[str, Any]:
        """Return the fields that the API shows for this device."""
        return {name: getattr(self, name) for name in ("description", "local", "options", "path", "type")}

    def is_same_device(self, other: Entry) -> bool:
        """Return whether both entries have the same type, options and salt, so that a running device can be kept."""
        return (self.type, dict(self.options), self.salt) == (other.type, dict(other.options), other.salt)


@record_class(slots=True)
class ActiveDevice:
    """An active device."""

    entry: Entry
    formatter: Formatter
    channel: Channel


class Devices:
    """The active audit devices of a server, and the request headers that they record."""

    def __init__(self, config: ServerConfig, clock: Clock, metrics: Metrics) -> None:
        self._config = config
        self._clock = clock
        self._metrics = metrics
        self.devices: dict[str, ActiveDevice] = {}  # the active ones, by path
        self.headers: Mapping[str, bool] = {}

    def json_file_device(self) -> FileDevice:
        """Return the first file device that writes JSON. Raises InvalidRequest if there is none."""
        from .file import FileDevice

        for enabled in self.devices.values():
            if isinstance(enabled.channel.device, FileDevice) and not enabled.formatter.is_xml:
                return enabled.channel.device
        raise InvalidRequest("no audit device of type file writes JSON: enable one first")

    def failures(self) -> dict[str, str]:
        """Return the error of every device that is currently failing, by path."""
        return {path: device.channel.failure for path, device in self.devices.items() if device.channel.failure}

    async def _load_table(self, store: Store, *, active: bool) -> list[Entry]:
        """Return the stored devices merged with those in the configuration. Only the active node stores the result."""
        if active:
            return await store.run(lambda txn: self._reconcile(txn, txn))
        return await self._reconcile(store, None)

    async def _reconcile(self, view: ReadView, txn: View | None) -> list[Entry]:
        """Merge the devices declared in the configuration into the stored table, and drop those no longer declared.

        Returns the resulting entries. The changes are written to ``txn`` unless it is None.
        """
        stored = {entry.path: entry for entry in await self._read_stored_entries(view)}
        declared = {entry.path: entry for entry in map(_entry_from_config, self._config.audits)}
        for path, entry in list(stored.items()):
            if entry.declared and path not in declared:
                del stored[path]
                if txn is not None:
                    txn.delete(entry.key)
        for path, entry in declared.items():
            existing = stored.get(path)
            if existing is not None:
                entry = replace(entry, salt=existing.salt)
            if existing != entry and txn is not None:
                txn.put(entry.key, entry.dump())
            stored[path] = entry
        return list(stored.values())

    async def _read_stored_entries(self, view: ReadView) -> list[Entry]:
        """Return the stored configuration entries of all audit devices."""
        raw_entries = [await view.get(DEVICE_PREFIX + name) for name in await view.list(DEVICE_PREFIX)]
        return [Entry.load(raw) for raw in raw_entries if raw is not None]

    async def reload(self, config: ServerConfig, tenant: Tenant | None) -> None:
        """Apply a reloaded configuration (SIGHUP), and reopen all files and connections."""
        self._config = config
        if tenant is None:
            return
        await self.sync(tenant.store, active=tenant.namespaces.active)
        for device in list(self.devices.values()):
            if reason := await device.channel.run_on_thread(device.channel.device.start_networking):
                device.channel.mark_failed(reason)

    async def sync(self, store: Store, *, active: bool) -> None:
        """Start, replace and stop devices to match storage and the configuration. ``active`` is whether this node can
        write.
        """
        previous = list(self.devices.items())
        self.headers = await self.stored_headers(store)
        entries = await self._load_table(store, active=active)
        for entry in entries:
            existing = self.devices.get(entry.path)
            if (
                existing is not None
                and existing.entry.is_same_device(entry)
                and not isinstance(existing.channel.device, UnusableDevice)
            ):
                existing.entry = entry
                continue
            try:
                opened = await self._open_device(
                    entry, *await self._create_formatter_and_device(entry, Options(entry.options), is_new=False)
                )
            except InvalidRequest as error:
                if existing is not None:  # continue with its old settings
                    _log.error("audit device %s: %s", entry.path, error)
                    continue
                from .entry import Formatter

                formatter = Formatter(Options({}), bytes.fromhex(entry.salt), prefixes=False)
                opened = await self._open_device(entry, formatter, UnusableDevice(str(error)))
            if not entry.declared and await store.get(entry.key) is None:  # disabled in the meantime
                await opened.channel.close()
                continue
            self._activate(opened)
            if existing is not None:
                await existing.channel.close()
        current_paths = {entry.path for entry in entries}
        for path, old_device in previous:
            if path not in current_paths and self.devices.get(path) is old_device:
                del self.devices[path]
                await old_device.channel.close()

    async def _open_device(self, entry: Entry, formatter: Formatter, device: Device) -> ActiveDevice:
        """Open a device on a new channel. If opening fails, the device is still returned, marked as failing."""
        channel = Channel(entry.path, device, self._metrics)
        if reason := await channel.run_on_thread(device.start_networking):
            channel.mark_failed(reason)
        return ActiveDevice(entry, formatter, channel)

    async def _create_formatter_and_device(
        self, entry: Entry, options: Options, *, is_new: bool
    ) -> tuple[Formatter, Device]:
        """Create the formatter and the device for an entry. Raises InvalidRequest for invalid options.

        A regular expression that RE2 does not support is rejected only if the device ``is_new``.
        """
        from .entry import Formatter

        prefixes = self._config.allow_audit_log_prefixing
        formatter = Formatter(options, bytes.fromhex(entry.salt), prefixes=prefixes, legacy_patterns=not is_new)
        for warning in formatter.warnings:
            _log.error("audit device %s: unsupported regular expression in %s", entry.path, warning)
        return formatter, await self._create_device(entry, options)

    async def _create_device(self, entry: Entry, options: Options) -> Device:
        """Load the plugin for the entry's type and create its device. Raises InvalidRequest for an unknown type."""
        if await asyncio.to_thread(plugins.find, "audit", entry.type) is None:
            raise InvalidRequest(f'unknown backend type: "{entry.type[:64]}"')
        factory: DeviceFactory = await asyncio.to_thread(plugins.load, "audit", entry.type)
        return await asyncio.to_thread(factory, options)

    # The API

    async def enable(self, store: Store, entry: Entry) -> list[str]:
        """Write a test entry to a new device, then store and activate it. Returns the names of the ignored options.

        Raises InvalidRequest if the path is in use, the options are invalid or the test fails.
        """
        self._check_path_unused(entry.path)
        options = Options(entry.options)
        formatter, device = await self._create_formatter_and_device(entry, options, is_new=True)
        channel = Channel(entry.path, device, self._metrics)
        try:
            test = formatter.format_test_entry(self._clock.time(), str(uuid.uuid4()))
            reason = await channel.run_on_thread(device.start_networking) or await channel.run_on_thread(
                lambda: device.write([test])
            )
            if reason:
                raise InvalidRequest(f"audit backend failed test message: {reason}")

            async def store_entry(txn: Transaction) -> None:
                self._check_path_unused(entry.path)
                if await txn.get(entry.key) is not None:
                    raise InvalidRequest("path already in use")
                txn.put(entry.key, entry.dump())
                txn.on_commit(lambda: self._activate(ActiveDevice(entry, formatter, channel)))

            await store.run(store_entry)
        except BaseException:
            await channel.close()
            raise
        return options.ignored

    def _check_path_unused(self, path: str) -> None:
        """Raise InvalidRequest if ``path`` overlaps the path of an active device."""
        if any(other.startswith(path) or path.startswith(other) for other in self.devices):
            raise InvalidRequest("path already in use")

    def _activate(self, device: ActiveDevice) -> None:
        self.devices[device.entry.path] = device

    def disable(self, view: View, path: str) -> Channel | None:
        """Deactivate a device when the transaction commits. Returns its channel, to be closed afterwards. Raises
        InvalidRequest if the configuration declares it."""
        device = self.devices.get(path)
        if device is None:
            return None
        if device.entry.declared:
            raise InvalidRequest("cannot disable configuration-managed audit device")
        view.delete(device.entry.key)
        on_commit(view, lambda: self.devices.pop(path, None))
        return device.channel

    async def stored_headers(self, view: ReadView) -> dict[str, bool]:
        """Return the lowercase names of the request headers to audit, each mapped to whether its values are hashed."""
        raw = await view.get(HEADERS_KEY)
        headers: dict[str, bool] = orjson.loads(raw) if raw else dict(_DEFAULT_HEADERS)
        return headers

    def set_headers(self, view: View, headers: Mapping[str, bool]) -> None:
        """Store the audited headers, and apply them when the transaction commits."""
        view.put(HEADERS_KEY, orjson.dumps(headers))

        def apply() -> None:
            self.headers = headers

        on_commit(view, apply)


def _entry_from_config(config: AuditConfig) -> Entry:
    """Build the entry for a device that is declared in the configuration file."""
    path = config.path.strip("/") + "/"
    return Entry(path, config.type, config.description, config.local, dict(config.options), declared=True)
