"""``keys/NAME/config``, ``config/keys`` and ``cache-config``: settings of a key, of the mount, and of its cache."""

from typing import Annotated, Any

import orjson

from ...common.errors import InvalidRequest
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, Params
from ...framework.routes import read, update
from .keys import MIN_ROTATION_PERIOD_SECONDS
from .keytypes import EXTERNAL
from .named_key import Key
from .store import CACHE, SETTINGS, KeyName, KeyStore

_MIN_CACHE_SIZE = 10  # Number of keys.


class KeySettings(KeyName, fields_of=Key):
    pass


class MountSettings(Params):
    disable_upsert: Annotated[
        bool, Field("If true, encrypting with a key that does not exist fails instead of creating the key.")
    ] = False


class CacheSettings(Params):
    size: Annotated[int, Field("How many keys to cache, at least 10; 0 lets the server decide.")] = 0


class ConfigRoutes(KeyStore):
    @update("keys/{name}/config")
    async def configure_key(self, req: Request, p: KeySettings) -> Response:
        """Change settings of a key. Missing settings keep their values."""
        key = await self.require_key(req.storage, p.name, f"no existing key named {p.name} could be found")
        changes, warnings = _requested_changes(key, p)
        if changes:
            key = key.changed(**changes)
            _check_min_versions(key)
            self.save(req.storage, key)
        return Response(data=key.describe(), warnings=warnings)

    @read("config/keys")
    async def read_settings(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the settings of the mount."""
        return {"disable_upsert": False, **await self.settings(req.storage)}

    @update("config/keys")
    async def write_settings(self, req: Request, p: MountSettings) -> dict[str, Any]:
        """Set the settings of the mount."""
        settings = {"disable_upsert": p.disable_upsert}
        req.storage.put(SETTINGS, orjson.dumps(settings))
        return settings

    @read("cache-config")
    async def read_cache(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show how many keys are cached."""
        return {"size": await self.cache_size(req.storage)}

    @update("cache-config")
    async def write_cache(self, req: Request, p: CacheSettings) -> dict[str, Any]:
        """Set how many keys are cached. Other keys are read from storage for each request."""
        if p.size and p.size < _MIN_CACHE_SIZE:
            raise InvalidRequest(f"size must be 0 or a value greater or equal to {_MIN_CACHE_SIZE}")
        req.storage.put(CACHE, orjson.dumps(p.size))
        self.reset_cache(p.size)
        return {"size": p.size}


def _requested_changes(key: Key, p: KeySettings) -> tuple[dict[str, Any], list[str]]:
    """Return the key settings that the request changes, and warnings. Raises InvalidRequest if a value is invalid."""
    warnings, changes = [], {}
    for name in p.given & KeySettings.specs.keys() - {"name"}:
        value = getattr(p, name)
        if name == "min_decryption_version" and value == 0:
            value = 1
            warnings.append("transit key numbering starts at 1; forcing minimum to 1")
        if name == "auto_rotate_period" and value and key.imported_key and not key.allow_rotation:
            warnings.append("this imported key does not allow rotation, so it will not be rotated automatically")
        if name in ("exportable", "allow_plaintext_backup"):
            value = value or getattr(key, name)
        if value != getattr(key, name):
            changes[name] = value
    for name in ("min_decryption_version", "min_encryption_version"):
        label, value = name.replace("_", " "), changes.get(name, 0)
        if value < 0:
            raise InvalidRequest(f"{label} cannot be negative")
        if value > key.latest_version:
            raise InvalidRequest(f"cannot set {label} of {value}, latest key version is {key.latest_version}")
    if changes.get("auto_rotate_period") and key.type is EXTERNAL:
        raise InvalidRequest("auto rotate period must be disabled on external keys")
    if 0 < changes.get("auto_rotate_period", 0) < MIN_ROTATION_PERIOD_SECONDS:
        raise InvalidRequest("auto rotate period must be 0 to disable or at least an hour")
    return changes, warnings


def _check_min_versions(key: Key) -> None:
    """Raise InvalidRequest if the minimum versions of a key contradict each other."""
    decryption, encryption = key.min_decryption_version, key.min_encryption_version
    if encryption and encryption < decryption:
        raise InvalidRequest(
            f"cannot set min encryption/decryption values; min encryption version of {encryption} must be greater than "
            f"or equal to min decryption version of {decryption}"
        )
    if decryption < key.min_available_version:
        raise InvalidRequest("min decryption version should not be less then min available version")
    if encryption < key.min_available_version:
        raise InvalidRequest("min encryption version should not be less than min available version")
