"""``identity/oidc/client``: applications that authenticate their users with this server (RFC 6749 section 2).

``identity/oidc/assignment``: which entities and groups may log in to an application.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Annotated, Any
from urllib.parse import urlsplit

from ....common.errors import InvalidRequest, PermissionDenied, existing
from ....common.formats.redirect_uris import redirect_mistake
from ....framework import Field, NoParams, Response, View, delete, list_, read, update
from ....framework.messages import Advice, Trial
from ....framework.storage import ReadView
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...access.tokens.entry import random_id
from . import protected_clients
from .base import Name, OidcEngine, check_unused, requested_changes
from .icons import icon_field, set_icon
from .keys import KeyRoutes
from .missing_factors import warn_of_users_without_factor
from .records import ANY, GATE_PROVIDER, Assignment, Client

_CLIENT_ID_PREFIX = "oidc/client-id/"
_ID_LENGTH, _SECRET_LENGTH = 32, 64
_CLIENT_ID_PATTERN = re.compile(r"[A-Za-z0-9][\w.-]{0,127}", re.ASCII)
_UUID_PATTERN = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_MAX_REUSE_INTERVAL_SECONDS = 60
_MAX_DISPLAY_NAME_LENGTH = 64
_MAX_WARNINGS = 10
_MAX_TRIED_IDS = 100
SECRET_PREFIX = "hvo_secret_"
CONFIDENTIAL, PUBLIC = "confidential", "public"


class ClientParams(Name, fields_of=Client):
    icon: Annotated[str, Field(
        "Icon on users' dashboards: a PNG image in base64, of up to 64 KiB and 512 by 512 pixels. Any other icon is "
        "ignored with a warning.",
    )] = ""  # fmt: skip


class ClientRoutes(KeyRoutes):
    @read("oidc/client/{name}")
    async def read_oidc_client(self, req: CoreRequest, p: Name) -> dict[str, Any]:
        """Read a client, including its secret."""
        client = existing(await self.oidc.clients.get(req.storage, p.name))
        has_secret = client.client_type == CONFIDENTIAL and not client.protected_address
        secret = {"client_secret": client.client_secret} if has_secret else {}
        return client.wire() | secret | await icon_field(req.storage, p.name, client)

    @update("oidc/client/{name}", exists="oidc_exists")
    async def write_oidc_client(self, req: CoreRequest, p: ClientParams) -> Response | None:
        """Create or update a client. Its ID and its generated secret never change."""
        old = await self.oidc.clients.get(req.storage, p.name)
        updates = requested_changes(p)
        # Vault ignores both settings for the appearance, so a value that we cannot use must not fail the write.
        icon, ignored = updates.pop("icon", None), list[str]()
        if len(updates.get("display_name", "")) > _MAX_DISPLAY_NAME_LENGTH:
            del updates["display_name"]
            ignored.append(f"display_name must have at most {_MAX_DISPLAY_NAME_LENGTH} characters, and was ignored")
        if not updates.get("client_id"):
            updates.pop("client_id", None)
        if old is not None:
            for name in ("key", "client_type", "client_id"):
                if updates.get(name, getattr(old, name)) != getattr(old, name):
                    raise InvalidRequest(f"{name} modification is not allowed")
        client = replace(old or Client(), **updates)
        if old is not None and bool(old.protected_address) != bool(client.protected_address):
            raise InvalidRequest("protected_address cannot be added or removed: delete the client, and create it again")
        client = protected_clients.validate(client)
        has_new_address = client.protected_address != (old.protected_address if old else "")
        if has_new_address:
            await self._check_host_is_free(req, p.name, client)
        # The host of a former address still gets its cookies. They must never work again, at any address.
        if has_new_address or (old and protected_clients.is_stricter(client, old)):
            client = replace(client, instance=random_id())
            if old is not None and icon is None:  # The icon is stored with the instance.
                icon = (await icon_field(req.storage, p.name, old)).get("icon")
        if client.client_type not in (CONFIDENTIAL, PUBLIC):
            raise InvalidRequest(f'invalid client_type "{client.client_type[:32]}"')
        if client.client_credentials and client.client_type == PUBLIC:
            raise InvalidRequest("client_credentials=true is only allowed for client_type=confidential")
        if client.refresh_token_reuse_interval > _MAX_REUSE_INTERVAL_SECONDS:
            raise InvalidRequest(f"refresh_token_reuse_interval must be at most {_MAX_REUSE_INTERVAL_SECONDS} seconds")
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
            if client.client_id:
                await self._check_chosen_id(req, client.client_id)
                client = replace(client, instance=random_id(), client_secret=secret)
            else:
                client = replace(client, client_id=random_id(_ID_LENGTH), client_secret=secret)
            self.add_client(req.storage, p.name, client)
        else:
            self.oidc.clients.put(req.storage, p.name, client)
        if has_new_address:
            await protected_clients.update_wildcards(req.storage, self.oidc.clients)
        if icon is not None:
            try:
                set_icon(req.storage, p.name, client, icon)
            except InvalidRequest as error:
                ignored.append(f"{error}, and was ignored")
        warnings = list(_client_warnings(client))
        removed_paths = sorted(set(old.public_paths if old else ()).difference(client.public_paths))
        if closed := [path for path in removed_paths if not path.endswith("*")]:
            ignored.append(
                f"The proxy keeps these paths public until you replace its configuration: {', '.join(closed)}"
            )
        if client.require_mfa and p.given & {"require_mfa", "assignments"}:
            warnings += await warn_of_users_without_factor(self, req, client)
        if client.redirect_uris and not {ANY, client.client_id} & set(key.allowed_client_ids):
            warnings.append(f'Logins will fail until the client ID is in allowed_client_ids of the key "{client.key}".')
        return Response(warnings=[*ignored, *map(Advice, warnings[:_MAX_WARNINGS])]) if warnings or ignored else None

    async def _check_host_is_free(self, req: CoreRequest, name: str, client: Client) -> None:
        """Raise InvalidRequest if a protected application would get the cookies of another one, or of this server."""
        clients = self.oidc.clients.items(req.storage)
        taken = [other.protected_address async for other_name, other in clients if other_name != name]
        provider = existing(await self.oidc.providers.get(req.storage, GATE_PROVIDER))
        taken.append(self.oidc_url(req, provider.issuer, ""))
        if urlsplit(client.protected_address).hostname in {urlsplit(url).hostname for url in taken}:
            raise InvalidRequest(
                "Caveau or another protected application has this host name. Each needs its own, because browsers "
                "send cookies to all ports of a host"
            )

    async def _check_chosen_id(self, req: CoreRequest, client_id: str) -> None:
        """Raise InvalidRequest or PermissionDenied unless the caller may give a new client this ID."""
        if not _CLIENT_ID_PATTERN.fullmatch(client_id):
            raise InvalidRequest(
                "client_id must have 1 to 128 letters, digits, dots, hyphens or underscores, and begin with a letter "
                "or digit"
            )
        # In the client credentials grant, the ID becomes the sub claim, so it could impersonate a user (RFC 9700
        # section 4.15). Migrated entities can have IDs that are not UUIDs.
        if _UUID_PATTERN.fullmatch(client_id) or await self.identity.profile(self.identity.view(req), client_id):
            raise InvalidRequest("client_id must not be a UUID or an entity ID, which could be mistaken for a user")
        if await self.client_by_id(req.storage, client_id) is not None:
            raise InvalidRequest(f'client_id "{client_id}" is already used by another client')
        # Permission to create clients must not be enough to get onto the allowlist of a key or provider.
        keys, providers = self.oidc.keys.items(req.storage), self.oidc.providers.items(req.storage)
        paths = [f"key/{name}" async for name, key in keys if client_id in key.allowed_client_ids]
        paths += [f"provider/{name}" async for name, provider in providers if client_id in provider.allowed_client_ids]
        # Nor must it be enough to obtain signed tokens with the audience of a role's identity tokens.
        paths += [
            f"role/{name}" async for name, role in self.oidc.roles.items(req.storage) if role.client_id == client_id
        ]
        if not all(Subrequests(req).may("update", f"{req.mount_point}oidc/{path}") for path in paths):
            raise PermissionDenied(hint="This client_id is named by a key, provider or role that you may not update.")

    def add_client(self, view: View, name: str, client: Client) -> None:
        """Store a new client, and index it by client ID and signing key."""
        view.put(_CLIENT_ID_PREFIX + client.client_id, name.encode(), new=True)
        self.add_key_reference(view, client.key, "clients", name)
        self.oidc.clients.put(view, name, client)

    @delete("oidc/client/{name}", loses="details")
    async def delete_oidc_client(self, req: CoreRequest, p: Name) -> None:
        """Delete a client. Users can no longer log in to it, and its refresh and access tokens stop working."""
        client = await self.oidc.clients.get(req.storage, p.name)
        if client is not None:
            req.storage.delete(_CLIENT_ID_PREFIX + client.client_id)
            self.remove_key_reference(req.storage, client.key, "clients", p.name)
            self.oidc.clients.delete(req.storage, p.name)
            set_icon(req.storage, p.name, client, "")
            if client.protected_address:
                await protected_clients.update_wildcards(req.storage, self.oidc.clients)

    @list_("oidc/client")
    async def list_oidc_clients(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List clients with their settings, except for icons."""
        info = existing({name: client.wire() async for name, client in self.oidc.clients.items(req.storage)})
        return {"keys": list(info), "key_info": info}

    async def client_by_id(self, view: ReadView, client_id: str) -> Client | None:
        name = await self.client_name(view, client_id)
        return await self.oidc.clients.get(view, name) if name else None

    async def client_name(self, view: ReadView, client_id: str) -> str:
        name = await view.get(_CLIENT_ID_PREFIX + client_id) if _CLIENT_ID_PATTERN.fullmatch(client_id) else None
        return (name or b"").decode()


def _client_warnings(client: Client) -> Iterator[str]:
    """Yield the reasons why logins to this client are likely to fail."""
    if client.authorization_code and client.has_redirect and not client.assignments:
        yield "No user can log in, because assignments is empty. To allow all users, set assignments=allow_all."
    if client.assignments and not client.has_redirect and not client.client_credentials:
        yield "No user can log in, because redirect_uris is empty."
    if any("#" in uri for uri in client.redirect_uris):
        yield "redirect_uris: OAuth does not allow a fragment (#) in a redirect URI."
    for name in ("redirect_uris", "post_logout_redirect_uris"):
        for uri in getattr(client, name):
            if mistake := redirect_mistake(uri):
                yield f"{name}: {uri[:200]!r} {mistake}."


class AssignmentParams(Name, fields_of=Assignment): ...


class AssignmentRoutes(OidcEngine):
    @update("oidc/assignment/{name}", exists="oidc_exists")
    async def write_oidc_assignment(self, req: CoreRequest, p: AssignmentParams) -> Response | None:
        """Create or update an assignment. Its entities and groups may log in to the clients that use it."""
        if p.name in self.oidc.assignments.builtin:
            raise InvalidRequest(f'modification of assignment "{p.name}" not allowed')
        old = await self.oidc.assignments.get(req.storage, p.name) or Assignment()
        assignment = replace(old, **requested_changes(p))
        self.oidc.assignments.put(req.storage, p.name, assignment)
        req.try_setting(Trial("the test of the IDs", partial(self._try_ids, req, assignment), ()))
        if assignment.entity_ids or assignment.group_ids:
            return None
        return Response(warnings=[Advice("No user or group is selected, so this assignment lets nobody log in.")])

    async def _try_ids(self, req: CoreRequest, assignment: Assignment) -> None:
        """Raise InvalidRequest for an entity or group that does not exist, if the caller may read it."""
        for kind, records, ids in (
            ("entity", self.identity.entities, [id_ for id_ in assignment.entity_ids if id_ != ANY]),
            ("group", self.identity.groups, assignment.group_ids),
        ):
            for id_ in ids[:_MAX_TRIED_IDS]:
                may_read = Subrequests(req).may("read", f"{req.mount_point}{kind}/id/{id_}")
                if may_read and await records.get(self.identity.area.committed, id_) is None:
                    raise InvalidRequest(f"no {kind} has the ID {id_[:64]!r}")

    @delete("oidc/assignment/{name}", loses="nothing")
    async def delete_oidc_assignment(self, req: CoreRequest, p: Name) -> None:
        """Delete an assignment. Fails if a client still uses it."""
        if p.name in self.oidc.assignments.builtin:
            raise InvalidRequest(f'deletion of assignment "{p.name}" not allowed')
        clients = self.oidc.clients.items(req.storage)
        users = [name async for name, client in clients if p.name in client.assignments]
        check_unused("assignment", p.name, "clients", users)
        self.oidc.assignments.delete(req.storage, p.name)
