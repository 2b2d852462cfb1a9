"""KV version 2: secrets with versions. Combines the routes of the other modules into an engine."""

from typing import Annotated

from ...common.errors import MultipleErrors, UnsupportedOperation
from ...framework.messages import Request, Response
from ...framework.params import Field, Params
from ...framework.routes import delete, list_, patch, read, scan, update
from .config import ConfigRoutes
from .data import DataRoutes
from .expiry import SecretExpiry
from .metadata import MetadataRoutes
from .transfer import SecretTransfer
from .versions import VersionRoutes

_WRITABLE_PREFIXES = {"data", "delete", "destroy", "metadata", "restore", "undelete"}
_API_PREFIXES = {*_WRITABLE_PREFIXES, "deleted", "detailed-metadata", "subkeys"}
_CLI_COMMANDS = {"read": "get", "update": "put", "create": "put"}


class AnyPath(Params):
    open = True
    path: Annotated[str, Field("A path outside the API of this engine.")]


class KvV2(ConfigRoutes, DataRoutes, MetadataRoutes, VersionRoutes, SecretTransfer, SecretExpiry):
    """Store versioned secrets, encrypted, each at a path of your choice.

    Every write creates a new version. Versions can be read by number, deleted, undeleted and destroyed. When there are
    too many versions, the oldest are removed. The data of a secret is under data/, and its metadata is under metadata/.
    """

    @read("{path:path}", hidden=True)
    @list_("{path:path}", hidden=True)
    @scan("{path:path}", hidden=True)
    @update("{path:path}", hidden=True, writes=False)
    @patch("{path:path}", hidden=True, writes=False)
    @delete("{path:path}", hidden=True, writes=False)
    async def handle_invalid_path(self, req: Request, p: AnyPath) -> Response:
        """Return an explanatory error for a path or operation that this engine does not support.

        This helps clients that use version 1 paths on a version 2 mount.
        """
        first, slash, _ = p.path.partition("/")
        listing = req.op in ("list", "scan")
        is_api_path = first in _API_PREFIXES and (slash or listing)
        # Vault returns 404 for a list under data/, which clients such as hvac take for an empty folder.
        if (is_api_path and not (first == "data" and req.op == "list")) or (p.path == "config" and not listing):
            raise UnsupportedOperation(MultipleErrors("unsupported operation").args[0])
        if p.path in _WRITABLE_PREFIXES:
            hint = "Non-listing operations on the root of a K/V v2 mount are not supported."
        else:
            hint = (
                "Invalid path for a versioned K/V secrets engine. See the API docs for the appropriate API endpoints "
                f"to use. On the command line, use 'caveau kv {_CLI_COMMANDS.get(req.op, req.op)}' for this operation."
            )
        return Response(status=404, warnings=[hint])
