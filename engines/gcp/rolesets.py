"""Rolesets, each with a service account of its own: ``roleset``."""

import re
import uuid
from dataclasses import replace
from typing import Annotated, Any
from urllib.parse import quote

from ...clouds.gcp.keys import create_key, key_file
from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, existing
from ...framework import Field, Request, Response, delete, list_, read, update
from ...framework.clients.json_api import settle_if_rejected
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.storage import View
from . import policies, resources
from .accounts import TOKEN, Account, AccountParams, Name, account_warnings, apply_params
from .provisioning import Provisioning, cleanup_details

_PROJECT = re.compile(r"(?:([a-z0-9.-]+):)?([a-z][a-z0-9-]{0,62})")
_MAX_DISPLAY_NAME_LENGTH = 100


class RolesetParams(AccountParams):
    project: Annotated[str, Field("Id of the project that the service account will belong to.", form_required=True)] = (
        ""
    )


class RolesetRoutes(Provisioning):
    @list_("rolesets", "roleset")
    async def list_rolesets(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the rolesets."""
        return await list_response(req, "roleset/", p)

    @read("roleset/{name}")
    async def read_roleset(self, req: Request, p: Name) -> dict[str, Any]:
        """Read a roleset."""
        account = existing(await self.account(req.storage, f"roleset/{p.name}"))
        scopes = {"token_scopes": account.token_scopes} if account.secret_type == TOKEN else {}
        return {
            "secret_type": account.secret_type,
            "project": account.project,
            "service_account_email": account.email,
            "service_account_project": account.project,
            "bindings": account.bindings,
            **scopes,
        }

    async def roleset_exists(self, req: Request, p: Name) -> bool:
        return await req.storage.get(f"roleset/{p.name}") is not None

    @update("roleset/{name}", exists="roleset_exists", external=True)
    async def write_roleset(self, req: Request, p: RolesetParams) -> Response | None:
        """Create or update a roleset. If the bindings change, it gets a new service account, and the keys of the old
        one stop working.
        """
        storage_key = f"roleset/{p.name}"
        async with self.lock(storage_key):
            old = await self.current_account(storage_key)
            desired = _desired_roleset(p, old)
            warnings = account_warnings(desired, p)
            if old is not None and desired.bindings == old.bindings:
                await self.store_scopes(storage_key, desired)
            else:
                warnings += await self._provision_account(req, p.name, old, desired)
        self.system.notify(f"gcp/roleset-{req.op}", req.path, lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    @delete("roleset/{name}", external=True, loses="details")
    async def delete_roleset(self, req: Request, p: Name) -> Response | None:
        """Delete a roleset and its service account. The account's keys and tokens stop working."""
        storage_key = f"roleset/{p.name}"

        async def forget(view: View) -> None:
            view.delete(storage_key)

        async with self.lock(storage_key):
            old = await self.current_account(storage_key)
            if old is None:
                return None
            warnings = await self.remove_unused(storage_key, _roleset_cleanup_details(old), forget)
        self.system.notify("gcp/roleset-delete", req.path, lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    @update("roleset/{name}/rotate", external=True)
    async def rotate_roleset(self, req: Request, p: Name) -> Response | None:
        """Replace the service account of a roleset. The keys and tokens of the old one stop working."""
        async with self.lock(f"roleset/{p.name}"):
            old = await self.require_roleset(p.name)
            warnings = await self._provision_account(req, p.name, old, old)
        self.system.notify("gcp/roleset-rotate", req.path, lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    @update("roleset/{name}/rotate-key", external=True)
    async def rotate_roleset_key(self, req: Request, p: Name) -> None:
        """Rotate the key that generates a roleset's access tokens. The old key is deleted a few minutes later, once
        Google accepts the new one.
        """
        async with self.lock(f"roleset/{p.name}"):
            old = await self.require_roleset(p.name)
            if old.secret_type != TOKEN:
                raise InvalidRequest("cannot rotate key for non-access-token role set")
            await self.add_token_key(await self.current_google(), f"roleset/{p.name}", old)
        self.system.notify("gcp/roleset-rotate-key", req.path, lambda: {"name": p.name})

    async def require_roleset(self, name: str) -> Account:
        """Load a roleset. Raises InvalidRequest if it does not exist."""
        account = await self.current_account(f"roleset/{name}")
        if account is None:
            raise InvalidRequest(f"roleset '{name}' not found")
        return account

    async def _provision_account(self, req: Request, name: str, old: Account | None, desired: Account) -> list[str]:
        """Create a service account for ``desired``, store the roleset, and clean up after ``old``. Returns warnings."""
        storage_key, google, now = f"roleset/{name}", await self.current_google(), self.clock.time()
        config = await self.system.transact(self.config_or_default)
        id = config.account_id(name, req.client.display_name if req.client else "", now)
        account = replace(desired, email=_email(id, desired.project), granted=desired.bindings, keys=(), renewed=now)
        # Google returns 403 for a project that does not exist, so a cleanup could never confirm that it has no roles.
        for resource in account.granted:
            await policies.current_roles(google, resources.parse(resource), account.email)
        marks = {"description": f"Created by Caveau at {rfc3339(int(now))} ({uuid.uuid4()})"}
        body = {"accountId": id, "serviceAccount": {"displayName": _display_name(name), **marks}}
        async with self.system.intend(
            "account", {"place": storage_key, **cleanup_details(account, marks=marks)}
        ) as intent:
            path = f"/v1/projects/{quote(account.project, safe=':')}/serviceAccounts"
            await settle_if_rejected(
                self.system, intent, google.request("POST", "iam", path, body=body, repeatable=False)
            )
            service_account = await google.service_account(account.email, account.project, fresh=True)
            account = replace(account, id=service_account.id)
            await self.grant(google, account.email, account.granted)
            if account.secret_type == TOKEN:
                key = key_file(await create_key(google, account.path, fresh=True))
                account = replace(account, keys=(key,))

            async def store(view: View) -> None:
                self.store(view, storage_key, account)

            if old is not None:
                return await self.remove_unused(storage_key, _roleset_cleanup_details(old), store, intent)
            await self.system.transact(store, settles=intent)
            return []


def _desired_roleset(p: RolesetParams, old: Account | None) -> Account:
    """Validate a request, and return the roleset as it should be afterwards. Raises InvalidRequest if it is invalid."""
    desired = old or Account(secret_type=p.secret_type, project=p.project)
    if old is None:
        if not _PROJECT.fullmatch(p.project):
            raise InvalidRequest("project argument is required for new role set: the id of a project, not its number")
        if not p.bindings:
            raise InvalidRequest("bindings are required for new role set")
        if p.secret_type == TOKEN and not p.token_scopes:
            raise InvalidRequest("token_scopes must be provided for creating access token role set")
    elif "secret_type" in p.given and p.secret_type != old.secret_type:
        raise InvalidRequest("cannot change secret_type after roleset creation")
    elif "project" in p.given and p.project != old.project:
        raise InvalidRequest(f"cannot change project for existing role set (old: {old.project}, new: {p.project[:64]})")
    elif "token_scopes" in p.given and not p.token_scopes:
        raise InvalidRequest("cannot provide empty token_scopes")
    desired = apply_params(desired, p)
    if not desired.bindings:
        raise InvalidRequest("bindings are empty")
    return desired


def _roleset_cleanup_details(old: Account) -> dict[str, Any]:
    """Describe a roleset's roles, keys and service account in the form that ``settle`` takes."""
    return cleanup_details(old, marks={"uniqueId": old.id} if old.id else {})


def _email(id: str, project: str) -> str:
    """Return a service account's email address. The ID of a domain-scoped project has the form ``domain:name``."""
    match = _PROJECT.fullmatch(project)
    assert match is not None, "checked when the roleset was created"
    domain, name = match.groups()
    return f"{id}@{name}.{domain}.iam.gserviceaccount.com" if domain else f"{id}@{project}.iam.gserviceaccount.com"


def _display_name(roleset: str) -> str:
    """Return the display name for a roleset's service account, truncated to Google's length limit."""
    name = f"Service account for Vault secrets backend role set {roleset}"
    return name if len(name) <= _MAX_DISPLAY_NAME_LENGTH else f"{name[: _MAX_DISPLAY_NAME_LENGTH - 3]}..."
