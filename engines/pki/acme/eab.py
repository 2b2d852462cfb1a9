"""``acme/new-eab`` and ``eab/``: external account binding (EAB) keys, which let clients register (RFC 8555 7.3.4)."""

import secrets
from typing import Annotated, Any

from ....common.clock import rfc3339
from ....common.errors import existing
from ....framework.formats.base64text import encode_urlsafe
from ....framework.messages import Request, Response
from ....framework.params import Field, PageParams, Params
from ....framework.routes import delete, list_, update
from .exchange import AcmeBase, DirectoryParams
from .records import EabKey, new_id

_PREFIX = "vault-eab-0-"
"""Makes the key recognizable. The prefix is part of the key: clients decode the whole string as base64url."""


class EabKeyId(Params):
    key_id: Annotated[str, Field("Id of the key.", path=True)]


class EabRoutes(AcmeBase):
    @update("acme/new-eab", "roles/{role}/acme/new-eab", "issuer/{issuer_ref}/acme/new-eab")
    @update("issuer/{issuer_ref}/roles/{role}/acme/new-eab")
    async def new_eab(self, req: Request, p: DirectoryParams) -> dict[str, Any]:
        """Create a key that lets one client create an account in this directory."""
        key = EabKey(
            new_id(),
            _PREFIX + encode_urlsafe(secrets.token_bytes(32)),
            f"{req.path.removesuffix('new-eab')}directory",
            rfc3339(int(self.clock.time())),
        )
        key.save(req.storage)
        return {"id": key.id, "key": key.secret, **_key_metadata(key)}

    @list_("eab")
    async def list_eab(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the keys that no client has used yet."""
        ids = existing(await req.storage.list(EabKey.prefix, p.after, p.limit))
        keys = [key for id_ in ids if (key := await EabKey.find(req.storage, id_)) is not None]
        return {"keys": ids, "key_info": {key.id: _key_metadata(key) for key in keys}}

    @delete("eab/{key_id}")
    async def delete_eab(self, req: Request, p: EabKeyId) -> Response | None:
        """Delete a key that no client has used yet."""
        key = await EabKey.find(req.storage, p.key_id)
        if key is None:
            return Response(warnings=[f"No key id found with id: {p.key_id}"])
        key.remove(req.storage)
        return None


def _key_metadata(key: EabKey) -> dict[str, Any]:
    return {"acme_directory": key.directory, "created_on": key.created_on, "key_type": key.key_type}
