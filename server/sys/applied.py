"""``sys/applied``: what the server knows of the files that describe it.

``status`` shows the folders that it watches. The rest is for ``caveau apply``, which notes here which values it has
written that the server does not show, such as passwords. The server keeps a keyed hash of each. So ``apply`` notices
when such a value has changed in the files, and nobody can read it here.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any, Protocol

import orjson

from ...framework import Field, NoParams, Params, Response, read, update
from ...framework.errors import InvalidRequest
from ...framework.slices import Slices
from ...framework.wire import MAP
from ..requests.request import CoreRequest
from .base import CommonDependencies, SystemRoutes

if TYPE_CHECKING:
    from ..apply.status import FolderStatus

_MOST = 1000


class Objects(Params):
    objects: Annotated[
        dict[str, Any], Field("Names of objects, and for each its fields with their values.", MAP, sensitive=True)
    ]


class Dependencies(CommonDependencies, Protocol):
    watched_folders: list[FolderStatus]


class AppliedRoutes(SystemRoutes):
    server: Dependencies

    @read("applied/status", in_namespaces=True)
    async def applied_status(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the folders with files that describe this namespace, and how it differs from them."""
        here = req.tenant.namespace.path
        return {"folders": [each.shown() for each in self.server.watched_folders if each.namespace == here]}

    @update("applied", sudo=True, in_namespaces=True)
    async def note_applied(self, req: CoreRequest, p: Objects) -> None:
        """Remember the values of fields, as keyed hashes. An object without fields is forgotten."""
        key_at, folder = _places(req)
        key = await req.root.get(key_at)
        if key is None:
            key = secrets.token_bytes(32)
            req.root.put(key_at, key)
        slices = Slices()
        for name, fields in _checked(p).items():
            place = folder + _digest(key, name)
            if fields:
                req.root.put(place, orjson.dumps(_hashes(key, name, fields)))
            else:
                req.root.delete(place)
            await slices.next()

    @update("applied/compare", writes=False, sudo=True, in_namespaces=True, node="any")
    async def compare_applied(self, req: CoreRequest, p: Objects) -> Response:
        """Show which fields have the value that was remembered."""
        key_at, folder = _places(req)
        key = await req.root.get(key_at)
        found: dict[str, list[str]] = {}
        slices = Slices()
        for name, fields in _checked(p).items():
            if key is not None and (raw := await req.root.get(folder + _digest(key, name))) is not None:
                noted: dict[str, str] = orjson.loads(raw)
                hashes = _hashes(key, name, fields)
                found[name] = [field for field, hashed in hashes.items() if noted.get(field) == hashed]
            await slices.next()
        return Response({"unchanged": found})


def _checked(p: Objects) -> Mapping[str, Mapping[str, Any]]:
    if len(p.objects) > _MOST or not all(isinstance(fields, dict) for fields in p.objects.values()):
        raise InvalidRequest(f"objects is a map with at most {_MOST} names, and a map of fields for each")
    return p.objects


def _places(req: CoreRequest) -> tuple[str, str]:
    """Where the key is stored, and the folder of the hashes."""
    prefix = f"{req.tenant.namespace.prefix}sys/applied"
    return f"{prefix}-key", f"{prefix}/"


def _hashes(key: bytes, name: str, fields: Mapping[str, Any]) -> dict[str, str]:
    return {field: _digest(key, [name, field, value]) for field, value in fields.items()}


def _digest(key: bytes, value: Any) -> str:
    return hmac.digest(key, orjson.dumps(value, option=orjson.OPT_SORT_KEYS), hashlib.sha256).hex()
