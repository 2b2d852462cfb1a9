"""Stores and finds keys; the base class of the engine's routes.

    policy/<name>    a Key
    config/keys      settings of the mount
    config/cache     how many decoded keys to cache

Decoded keys are cached, together with the objects made from them (ciphers, derived keys). A cached key is valid as long
as the entry in the store's cache is the same object. Commits replace that entry, and on a standby, so do updates from
the active node.
"""

import secrets
from collections.abc import Awaitable, Callable
from typing import Annotated, Any, override

import orjson

from ...common.clock import rfc3339
from ...common.errors import CaveauError, InvalidRequest
from ...framework.concurrency.offload import run_keygen
from ...framework.engine import Context, Engine
from ...framework.memo import Memo
from ...framework.params import Field, Params
from ...framework.storage import ReadView, View
from .keytypes import KeyType
from .named_key import CONVERGENT, Key, Version

POLICIES, SETTINGS, CACHE = "policy/", "config/keys", "config/cache"
_DEFAULT_CACHE_SIZE = 2000


class KeyName(Params):
    name: Annotated[str, Field("Name of the key.")]


class KeyStore(Engine):
    """Finds, creates and saves the keys of a mount."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.reset_cache(0)

    @override
    async def setup(self, storage: View) -> None:
        self.reset_cache(await self.cache_size(storage))

    def reset_cache(self, limit: int) -> None:
        """Replace the cache of decoded keys with an empty one that holds ``limit`` keys (0 for the default size)."""
        self._key_cache = Memo(lambda _, raw: Key.decode(raw), limit or _DEFAULT_CACHE_SIZE)

    async def cache_size(self, storage: ReadView) -> int:
        """Return the configured number of keys to cache, or 0 for the default size."""
        raw = await storage.get(CACHE)
        return 0 if raw is None else int(raw)

    async def settings(self, storage: ReadView) -> dict[str, Any]:
        """Return the mount-wide key settings (``config/keys``), or an empty dictionary if none are stored."""
        raw = await storage.get(SETTINGS)
        return {} if raw is None else orjson.loads(raw)

    async def transact[T](self, work: Callable[[View], Awaitable[T]]) -> T:
        """Run ``work`` in a transaction, for a request that does not have one."""
        system = self.context.system
        assert system is not None
        return await system.transact(work)

    async def find(self, storage: ReadView, name: str) -> Key | None:
        """Return the key ``name`` from storage, reusing its cached decoded form, or None if it does not exist."""
        raw = await storage.get(POLICIES + name)
        return None if raw is None else self._key_cache(name, raw)

    async def require_key(
        self,
        storage: ReadView,
        name: str,
        problem: str = "encryption key not found",
        kind: type[CaveauError] = InvalidRequest,
    ) -> Key:
        """Return the key ``name``. Raises the error class ``kind`` with the message ``problem`` if it does not exist.

        Where Vault returns status 400 with a specific message, clients depend on both. Use ``NotFound`` elsewhere.
        """
        key = await self.find(storage, name)
        if key is None:
            raise kind(problem)
        return key

    def save(self, storage: View, key: Key) -> None:
        """Store ``key``, and schedule its next automatic rotation."""
        self.save_with_rotation(storage, key, key.next_rotation)

    def save_with_rotation(self, storage: View, key: Key, when: float) -> None:
        """Save the key, and schedule its next rotation (``when`` is in seconds since the epoch; 0 for never)."""
        when = min(when, self.clock.time() + key.auto_rotate_period)  # the clock may have been ahead before
        if when != key.rotates:
            system = self.context.system
            assert system is not None
            if key.rotates:
                system.unschedule(storage, key.rotates, key.name)
            if when:
                system.schedule(storage, when, key.name)
            key = key.changed(rotates=when)
        raw = key.encode()
        storage.put(POLICIES + key.name, raw)
        self._key_cache.prime(key.name, raw, key)

    def remove(self, storage: View, key: Key) -> None:
        """Delete ``key``, and cancel its scheduled rotation."""
        if (system := self.context.system) is not None and key.rotates:
            system.unschedule(storage, key.rotates, key.name)
        storage.delete(POLICIES + key.name)

    async def new_version(self, type_: KeyType, *, size: int = 0, convergent: bool = False) -> Version:
        """Create a version with new key material. ``size`` is the length of an HMAC key in bytes."""
        size = type_.size or size
        material = await run_keygen(type_.generate, size) if type_.slow else type_.generate(size)
        return self.version_from_material(type_, material, convergent=CONVERGENT if convergent else 0)

    def version_from_material(
        self, type_: KeyType, material: bytes, public: bytes = b"", *, convergent: int = 0
    ) -> Version:
        """Create a version from this material, or from only the public key of a pair."""
        hmac_key = material if type_.name == "hmac" else secrets.token_bytes(32)
        return Version(type_, material, hmac_key, rfc3339(self.clock.time()), public, convergent)
