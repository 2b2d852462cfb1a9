"""``sys/raw``: direct access to the entries behind the barrier, by storage key.

This is for repairs. It bypasses the rest of the server: nothing validates the data, and data that is already in memory
is not updated.
"""

import base64
import gzip
import zlib
from collections.abc import Callable
from typing import Annotated, Any, Final

from ...common.errors import InvalidRequest, NotFound, existing
from ...framework import Field, Params, delete, list_, read, update
from ...framework.formats.base64text import decode
from ...framework.params import PageParams
from ...framework.wire import name_wire
from ...storage.encryption.barrier import HANDOVER, KEYRING, ROOT
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..config import ServerConfig
from ..mounts.route_groups import RouteGroup
from ..seal.rekey import BACKUP_KEYS
from ..seal.root_key import RECOVERY_KEY, SEAL_CONFIG, SHAMIR_KEY, STORED_ROOT
from .base import unsupported_path

_PROTECTED_KEYS: Final = frozenset(
    (KEYRING, ROOT, HANDOVER, SEAL_CONFIG, STORED_ROOT, SHAMIR_KEY, RECOVERY_KEY, *BACKUP_KEYS.values())
)
"""The storage keys of the seal. They are never returned, and only the seal can change them."""
_GZIP_PREFIX: Final = b"G\x1f\x8b"  # Vault's prefix for compressed values, and gzip's magic number (RFC 1952)
_MAX_DECOMPRESSED_BYTES = 32 << 20  # maximum size of a decompressed value
_MAX_KEY_LENGTH = 1024


class RawPath(Params):
    path: Annotated[str, Field("Key of the entry.")] = ""


class RawListParams(PageParams):
    path: Annotated[str, Field("Key of the entry.", name_wire(lambda key: key.rstrip("/")))] = ""


class RawReadParams(RawPath):
    compressed: Annotated[bool, Field("Whether to decompress the value, if it is compressed.")] = True
    encoding: Annotated[str, Field("Encoding of the value: base64, or empty for none.")] = ""


class RawWriteParams(RawReadParams):
    value: Annotated[str, Field("The value.")] = ""
    compression_type: Annotated[str, Field("Compression: gzip, none, or empty to keep the current one.")] = ""


class RawRoutes(RouteGroup):
    config: Callable[[], ServerConfig]

    @list_("raw", "raw/{path:some}", sudo=True, node="any")
    async def list_raw(self, req: CoreRequest, p: RawListParams) -> dict[str, Any]:
        """List the storage keys under a prefix."""
        self._require_raw_enabled(req)
        return {"keys": existing(await root_view(req).list(f"{p.path}/" if p.path else "", p.after, max(p.limit, 0)))}

    @read("raw[/]", "raw/{path:some}", sudo=True, node="any")
    async def read_raw(self, req: CoreRequest, p: RawReadParams) -> dict[str, Any]:
        """Read a storage entry."""
        value = await self._raw_value(req, p)
        if value is None:
            raise NotFound("")
        if p.compressed and value.startswith(_GZIP_PREFIX):
            value = _decompress(value)
        return {"value": base64.b64encode(value).decode() if p.encoding else value.decode("utf-8", "replace")}

    @update("raw[/]", "raw/{path:some}", sudo=True, exists="raw_exists")
    async def write_raw(self, req: CoreRequest, p: RawWriteParams) -> None:
        """Write a storage entry."""
        old = await self._raw_value(req, p)
        if not p.path or len(p.path) > _MAX_KEY_LENGTH:
            raise InvalidRequest(f"the key must have 1 to {_MAX_KEY_LENGTH} characters")
        if p.compression_type not in ("", "none", "gzip"):
            raise InvalidRequest(f'invalid compression type "{p.compression_type[:64]}"')
        value = p.value.encode("utf-8", "surrogatepass")
        if p.encoding:
            value = decode(p.value, "the value is not base64")
        if p.compression_type == "gzip" or (
            not p.compression_type and old is not None and old.startswith(_GZIP_PREFIX)
        ):
            value = _GZIP_PREFIX[:1] + gzip.compress(value, mtime=0)
        root_view(req).put(p.path, value)

    async def raw_exists(self, req: CoreRequest, p: RawWriteParams) -> bool:
        return await self._raw_value(req, p) is not None

    @delete("raw[/]", "raw/{path:some}", sudo=True)
    async def delete_raw(self, req: CoreRequest, p: RawPath) -> None:
        """Delete a storage entry."""
        self._require_raw_enabled(req)
        _check_not_protected(p.path)
        root_view(req).delete(p.path)

    async def _raw_value(self, req: CoreRequest, p: RawReadParams) -> bytes | None:
        """Validate a raw request, and return the stored value at its path, or None."""
        self._require_raw_enabled(req)
        if p.encoding not in ("", "base64"):
            raise InvalidRequest(f'invalid encoding "{p.encoding[:64]}"')
        _check_not_protected(p.path)
        return await root_view(req).get(p.path) if p.path else None

    def _require_raw_enabled(self, req: CoreRequest) -> None:
        """Raise UnsupportedPath unless ``raw_storage_endpoint`` is enabled, or the request is in the configuration.

        The author of the configuration could enable the endpoint anyway, but would then open it to clients too.
        """
        if not (self.config().raw_storage_endpoint or req.logical_request.from_config):
            raise unsupported_path()


def _check_not_protected(key: str) -> None:
    """Raise InvalidRequest if the storage key belongs to the seal."""
    if key in _PROTECTED_KEYS:
        raise InvalidRequest(f'cannot access "{key}"')


def _decompress(value: bytes) -> bytes:
    """Decompress a value in Vault's gzip format. Raises InvalidRequest if it is corrupt or too large."""
    reader = zlib.decompressobj(wbits=31)  # 31: gzip
    try:
        plain = reader.decompress(value[1:], _MAX_DECOMPRESSED_BYTES)
    except zlib.error:
        raise InvalidRequest("the value cannot be decompressed; read it with compressed=false") from None
    if reader.unconsumed_tail:
        raise InvalidRequest(f"the value has more than {_MAX_DECOMPRESSED_BYTES} bytes; read it with compressed=false")
    return plain
