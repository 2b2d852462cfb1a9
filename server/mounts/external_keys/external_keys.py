"""The external keys of a namespace, and their storage layout.

sys/external-keys/config/<config>       how to reach an HSM or KMS: ``plugin`` and its settings
sys/external-keys/key/<config>/<key>    a key in it, and the mounts that may use the key
"""

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from dataclasses import field
from functools import partial
from typing import Any, cast

import orjson

from ....common.errors import InvalidRequest, StoreError
from ....common.records import record_class
from ....framework.concurrency.offload import run_external
from ....framework.external_keys import ExternalKey
from ....framework.storage import ReadView, View
from ....framework.stored_record import from_stored, to_stored
from .plugin import Host, KeySource, Settings, load

_log = logging.getLogger("caveau.server.external_keys.external_keys")

_MAX_SETTINGS_BYTES = 16 << 10
"""Maximum size of settings, in bytes."""
_PLUGIN_CACHE_SIZE = 64
_SLOW_FAILURE_SECONDS = 1.0


@record_class(frozen=True, slots=True)
class StoredKey:
    settings: Settings
    mounts: Sequence[str] = field(default_factory=tuple)  # paths of the mounts that may use the key


class ExternalKeys:
    """Stores the external key configurations and keys of a namespace, and opens keys for mounts."""

    def __init__(self, prefix: str, host: Host) -> None:
        self._configs, self._keys = f"{prefix}sys/external-keys/config/", f"{prefix}sys/external-keys/key/"
        self._host = host
        self._plugins: dict[bytes, KeySource] = {}
        self.close = host.close

    async def open(self, view: ReadView, mount: str, reference: str) -> ExternalKey:
        """Return the key ``CONFIG:KEY`` for ``mount``. Raises InvalidRequest if it is unknown or not granted to it."""
        name, _, key = reference.partition(":")
        if not name or not key:
            raise InvalidRequest(
                'failed to get external key: invalid key reference: must be "<config name>:<key name>"'
            )
        config, stored = await self.config(view, name), await self.key(view, name, key)
        if config is None or stored is None:
            raise InvalidRequest(f'failed to get external key: key "{reference[:256]}" does not exist')
        if mount not in stored.mounts:
            raise InvalidRequest(
                f'failed to get external key: mount "{mount}" is missing grant for key "{reference[:256]}"'
            )
        return cast(ExternalKey, _ErrorReportingKey(reference, (await self._plugin(config)).key(stored.settings)))

    async def configs(self, view: ReadView, after: str, limit: int) -> Sequence[str]:
        return await view.list(self._configs, after, limit)

    async def config(self, view: ReadView, name: str) -> Settings | None:
        raw = await view.get(self._configs + name)
        return None if raw is None else orjson.loads(raw)

    async def put_config(self, view: View, name: str, settings: Settings, *, verify: bool) -> None:
        """Store a configuration, after testing it if ``verify`` is set. Raises InvalidRequest if it is invalid."""
        if not settings.get("plugin"):
            raise InvalidRequest('missing required field "plugin"')
        if verify:
            await _verify((await self._plugin(settings)).check)
        view.put(self._configs + name, _serialize(settings))

    async def delete_config(self, view: View, name: str) -> None:
        """Delete a configuration with its keys."""
        for key in await self.keys(view, name, "", 0):
            self.delete_key(view, name, key)
        view.delete(self._configs + name)

    async def keys(self, view: ReadView, config: str, after: str, limit: int) -> Sequence[str]:
        return await view.list(f"{self._keys}{config}/", after, limit)

    async def key(self, view: ReadView, config: str, name: str) -> StoredKey | None:
        raw = await view.get(f"{self._keys}{config}/{name}")
        return None if raw is None else from_stored(StoredKey, orjson.loads(raw))

    async def put_key(self, view: View, config: str, name: str, key: StoredKey, *, verify: bool) -> None:
        """Store a key, after checking that it exists if ``verify`` is set. Raises InvalidRequest if it is invalid."""
        settings = await self.config(view, config)
        if settings is None:
            raise InvalidRequest(f'config "{config}" does not exist')
        if verify:
            await _verify((await self._plugin(settings)).key(key.settings).public_key)
        view.put(f"{self._keys}{config}/{name}", _serialize(key))

    def delete_key(self, view: View, config: str, name: str) -> None:
        view.delete(f"{self._keys}{config}/{name}")

    async def _plugin(self, config: Settings) -> KeySource:
        """Return the plugin for a configuration. Plugins are cached: they hold connections and record a rejected
        PIN.
        """
        cache_key = orjson.dumps(config)
        if cache_key not in self._plugins:
            plugin = await asyncio.to_thread(load, config, self._host)
            if len(self._plugins) >= _PLUGIN_CACHE_SIZE:
                self._plugins.clear()
            self._plugins.setdefault(cache_key, plugin)
        return self._plugins[cache_key]


class _ErrorReportingKey:
    """Wraps an ``ExternalKey`` and converts its errors to InvalidRequest, so that clients see them.

    After a slow failure, later calls fail immediately, because a batch request may have many items.
    """

    def __init__(self, reference: str, key: ExternalKey) -> None:
        self._reference, self._key = reference, key
        self._problem = ""

    def __getattr__(self, name: str) -> Callable[..., bytes]:
        return partial(self._call, getattr(self._key, name))

    def _call(self, operation: Callable[..., bytes], *args: Any) -> bytes:
        """Call a method of the key, converting StoreError to InvalidRequest."""
        if self._problem:
            raise InvalidRequest(self._problem)
        started = time.monotonic()
        try:
            return operation(*args)
        except StoreError as error:
            problem = f'failed to use external key "{self._reference}": {error}'
            _log.warning("%s", problem)
            if time.monotonic() - started > _SLOW_FAILURE_SECONDS:
                self._problem = problem
            raise InvalidRequest(problem) from None


async def _verify(work: Callable[[], object]) -> None:
    """Run a blocking check in a thread, converting StoreError to InvalidRequest."""
    try:
        await run_external(work)
    except StoreError as error:
        raise InvalidRequest(str(error)) from None


def _serialize(value: Any) -> bytes:
    """Serialize settings for storage. Raises InvalidRequest if they are too large."""
    raw = to_stored(value)
    if len(raw) > _MAX_SETTINGS_BYTES:
        raise InvalidRequest(f"the settings are too long: at most {_MAX_SETTINGS_BYTES} bytes")
    return raw
