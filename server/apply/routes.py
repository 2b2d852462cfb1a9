"""``sys/applied``: the server's state for declarative configuration.

``status`` reports on the watched directories. The other routes are for ``caveau apply``, which records here the
write-only values that it has set, such as passwords. The server stores only a keyed hash of each, so ``apply`` can
detect that a value has changed in the files, but nobody can read it back.
"""

import hashlib
import hmac
import secrets
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Annotated, Any

import orjson

from ...common.errors import InvalidRequest
from ...framework import Field, NoParams, Params, Response, read, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.wire import MAP
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup

if TYPE_CHECKING:
    from ..mounts.layout import Namespace
    from .status import WatchStatus

_MAX_OBJECTS = 1000


class Objects(Params):
    objects: Annotated[dict[str, Any], Field("Map from object names to their fields and values.", MAP, sensitive=True)]


class AppliedRoutes(RouteGroup):
    area: Area
    watched_directories: Sequence[WatchStatus]

    @read("applied/status", in_namespaces=True, not_in_vault=True)
    async def applied_status(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the watched configuration directories for this namespace, and how the namespace differs from them."""
        namespace_path = req.namespace.path
        return {
            "folders": [status.to_dict() for status in self.watched_directories if status.namespace == namespace_path]
        }

    @update("applied", sudo=True, in_namespaces=True, not_in_vault=True)
    async def note_applied(self, req: CoreRequest, p: Objects) -> None:
        """Record the applied values of fields, as keyed hashes. An object without fields is removed."""
        key_path, prefix = storage_paths(req.namespace)
        key = await self.area.of(req).get(key_path)
        if key is None:
            key = secrets.token_bytes(32)
            self.area.of(req).put(key_path, key)
        yielder = CooperativeYield()
        for name, fields in _validated_objects(p).items():
            path = prefix + _digest(key, name)
            if fields:
                self.area.of(req).put(path, orjson.dumps(_hash_fields(key, name, fields)))
            else:
                self.area.of(req).delete(path)
            await yielder.maybe_yield()

    @update("applied/compare", writes=False, sudo=True, in_namespaces=True, node="any", not_in_vault=True)
    async def compare_applied(self, req: CoreRequest, p: Objects) -> Response:
        """Report which fields have the same value as the one recorded."""
        key_path, prefix = storage_paths(req.namespace)
        key = await self.area.of(req).get(key_path)
        unchanged: dict[str, list[str]] = {}
        yielder = CooperativeYield()
        for name, fields in _validated_objects(p).items():
            if key is not None and (raw := await self.area.of(req).get(prefix + _digest(key, name))) is not None:
                recorded: dict[str, str] = orjson.loads(raw)
                hashes = _hash_fields(key, name, fields)
                unchanged[name] = [field for field, hashed in hashes.items() if recorded.get(field) == hashed]
            await yielder.maybe_yield()
        return Response({"unchanged": unchanged})


def _validated_objects(p: Objects) -> Mapping[str, Mapping[str, Any]]:
    """Return the request's objects. Raises InvalidRequest if there are too many, or if one is not a map of fields."""
    if len(p.objects) > _MAX_OBJECTS or not all(isinstance(fields, dict) for fields in p.objects.values()):
        raise InvalidRequest(f"objects must be a map of at most {_MAX_OBJECTS} names, each with a map of fields")
    return p.objects


def storage_paths(namespace: Namespace) -> tuple[str, str]:
    """Return the storage path of the namespace's HMAC key, and the storage prefix of its hashes."""
    prefix = f"{namespace.prefix}sys/applied"
    return f"{prefix}-key", f"{prefix}/"


def _hash_fields(key: bytes, name: str, fields: Mapping[str, Any]) -> dict[str, str]:
    return {field: _digest(key, [name, field, value]) for field, value in fields.items()}


def _digest(key: bytes, value: Any) -> str:
    return hmac.digest(key, orjson.dumps(value, option=orjson.OPT_SORT_KEYS), hashlib.sha256).hex()
