"""``identity/oidc/client``: applications that authenticate their users with this server (RFC 6749 section 2)."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from ....framework import NoParams, View, delete, list_, read, update
from ....framework.errors import InvalidRequest, existing
from ....framework.storage import ReadView
from ...requests.request import CoreRequest
from ...tokens.tokens import random_id
from .base import Name, requested_changes
from .keys import KeyRoutes
from .records import Client

_CLIENT_ID_PREFIX = "oidc/client-id/"
_ID_LENGTH, _SECRET_LENGTH = 32, 64
SECRET_PREFIX = "hvo_secret_"
CONFIDENTIAL, PUBLIC = "confidential", "public"


class ClientParams(Name, fields_of=Client): ...


class ClientRoutes(KeyRoutes):
    @read("oidc/client/{name}")
    async def read_oidc_client(self, req: CoreRequest, p: Name) -> dict[str, Any]:
        """Read a client, including its secret."""
        client = existing(await self.oidc.clients.get(req.storage, p.name))
        secret = {"client_secret": client.client_secret} if client.client_type == CONFIDENTIAL else {}
        return _format_client(client) | secret

    @update("oidc/client/{name}", exists="oidc_exists")
    async def write_oidc_client(self, req: CoreRequest, p: ClientParams) -> None:
        """Create or update a client. Its ID and secret are generated once and never change."""
        old = await self.oidc.clients.get(req.storage, p.name)
        updates = requested_changes(p)
        if old is not None:
            for name in ("key", "client_type"):
                if updates.get(name, getattr(old, name)) != getattr(old, name):
                    raise InvalidRequest(f"{name} modification is not allowed")
        client = replace(old or Client(), **updates)
        if client.client_type not in (CONFIDENTIAL, PUBLIC):
            raise InvalidRequest(f'invalid client_type "{client.client_type[:32]}"')
        if client.client_credentials and client.client_type == PUBLIC:
            raise InvalidRequest("client_credentials=true is only allowed for client_type=confidential")
        for assignment in client.assignments:
            if await self.oidc.assignments.get(req.storage, assignment) is None:
                raise InvalidRequest(f'assignment "{assignment}" does not exist')
        key = await self.get_signing_key(req, client.key)
        if key is None:
            raise InvalidRequest(f'key "{client.key}" does not exist')
        if client.id_token_ttl > key.verification_ttl:
            raise InvalidRequest(
                "a client's id_token_ttl cannot be greater than the verification_ttl of the key it references"
            )
        if old is None:
            secret = SECRET_PREFIX + random_id(_SECRET_LENGTH) if client.client_type == CONFIDENTIAL else ""
            client = replace(client, client_id=random_id(_ID_LENGTH), client_secret=secret)
            self.add_client(req.storage, p.name, client)
        else:
            self.oidc.clients.put(req.storage, p.name, client)

    def add_client(self, view: View, name: str, client: Client) -> None:
        """Store a new client, and index it by client ID and signing key."""
        view.put(_CLIENT_ID_PREFIX + client.client_id, name.encode(), new=True)
        self.add_key_reference(view, client.key, "clients", name)
        self.oidc.clients.put(view, name, client)

    @delete("oidc/client/{name}", loses="details")
    async def delete_oidc_client(self, req: CoreRequest, p: Name) -> None:
        """Delete a client. Users can no longer log in to it."""
        client = await self.oidc.clients.get(req.storage, p.name)
        if client is not None:
            req.storage.delete(_CLIENT_ID_PREFIX + client.client_id)
            self.remove_key_reference(req.storage, client.key, "clients", p.name)
            self.oidc.clients.delete(req.storage, p.name)

    @list_("oidc/client")
    async def list_oidc_clients(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List clients with their settings."""
        info = existing({name: _format_client(client) async for name, client in self.oidc.clients.items(req.storage)})
        return {"keys": list(info), "key_info": info}

    async def client_by_id(self, view: ReadView, client_id: str) -> Client | None:
        """Return the client with this client ID, or None."""
        name = await view.get(_CLIENT_ID_PREFIX + client_id) if client_id.isalnum() else None
        return None if name is None else await self.oidc.clients.get(view, name.decode())


def _format_client(client: Client) -> dict[str, Any]:
    return {"client_id": client.client_id, **client.wire()}
