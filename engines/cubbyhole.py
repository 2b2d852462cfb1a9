"""The cubbyhole: private storage for each token, which no other token can access and which is deleted with the token.

Entries are stored at ``<name of the token's cubbyhole>/<path>``, as JSON text that is copied into responses.
"""

from functools import partial
from typing import Annotated, Any

import orjson

from ..common.errors import InvalidRequest, MultipleErrors, NotFound, existing
from ..framework.engine import Engine
from ..framework.messages import Request, Response
from ..framework.params import Field, Params
from ..framework.routes import delete, list_, read, update
from ..framework.toolkit import secret_paths
from ..framework.toolkit.large_responses import load_for_response
from ..framework.toolkit.secret_data import serialize_data

_LEGACY_UNWRAP_WARNINGS = (
    "Reading cubbyhole/response is a deprecated way to unwrap a response. Use sys/wrapping/unwrap, which "
    "returns more detailed errors.",
)


class EntryPath(Params):
    path: Annotated[str, Field("Path of the secret.")]


class EntryData(EntryPath):
    open = True


class Cubbyhole(Engine):
    """Store secrets that only the token that wrote them can read.

    They are deleted when the token expires or is revoked. Response wrapping also uses this engine.
    """

    @read("{path:path}")
    async def read_entry(self, req: Request, p: EntryPath) -> Response:
        """Read a secret from the calling token's cubbyhole."""
        key = _storage_key(req, p.path)
        entry = await load_for_response(req, partial(req.storage.get, key)) if secret_paths.is_secret(key) else None
        if entry is None:
            raise NotFound
        return Response(
            data=orjson.Fragment(entry), warnings=_LEGACY_UNWRAP_WARNINGS if _is_legacy_unwrap(req, p.path) else ()
        )

    @list_("{path:path}")
    async def list_entries(self, req: Request, p: EntryPath) -> dict[str, Any]:
        """List the secrets and folders at a path in the calling token's cubbyhole. Folder names end in a slash."""
        return {"keys": existing(await req.storage.list(_token_prefix(req) + secret_paths.folder_prefix(p.path)))}

    @update("{path:path}", exists="entry_exists")
    async def write_entry(self, req: Request, p: EntryData) -> None:
        """Write a secret to the calling token's cubbyhole. The fields of the request replace the whole secret."""
        if p.path:
            secret_paths.check_writable(p.path)
        key = _storage_key(req, p.path)
        if not p.extra:
            raise MultipleErrors("missing data fields")
        req.storage.put(key, await serialize_data(req, p.extra))

    @delete("{path:path}")
    async def delete_entry(self, req: Request, p: EntryPath) -> None:
        """Delete a secret from the calling token's cubbyhole. It is not an error if the secret does not exist."""
        key = _token_prefix(req) + p.path
        if secret_paths.is_secret(key):
            req.storage.delete(key)

    async def entry_exists(self, req: Request, p: EntryPath) -> bool:
        """Return whether the calling token's cubbyhole has a secret at ``p.path``."""
        key = _token_prefix(req) + p.path
        return secret_paths.is_secret(key) and await req.storage.get(key) is not None


def _is_legacy_unwrap(req: Request, path: str) -> bool:
    """Return whether a wrapping token is reading its wrapped response directly, instead of unwrapping it."""
    return path == "response" and req.client is not None and req.client.policies == ("response-wrapping",)


def _token_prefix(req: Request) -> str:
    """Return the storage prefix of the calling token's cubbyhole. Raises InvalidRequest if it has none."""
    if req.client is None or not req.client.cubbyhole:
        raise InvalidRequest("cubbyhole operations are only supported by 'service' type tokens")
    return req.client.cubbyhole + "/"


def _storage_key(req: Request, path: str) -> str:
    """Return the storage key of ``path`` in the calling token's cubbyhole. Raises an error if the path is empty."""
    prefix = _token_prefix(req)
    if not path:
        raise MultipleErrors("missing path")
    return prefix + path
