"""Existing service accounts, whose keys and roles are managed here: ``static-account``."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any

from ...clouds.gcp.api import GoogleClient, ServiceAccount
from ...common.errors import InvalidRequest, NotFound
from ...framework import Field, Request, Response, delete, list_, read, update
from ...framework.clients.json_api import ApiError
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.storage import View
from . import policies, resources
from .accounts import TOKEN, Account, AccountParams, Name, account_warnings, apply_params
from .provisioning import Provisioning, cleanup_details


class StaticAccountParams(AccountParams):
    service_account_email: Annotated[str, Field("E-mail address of the service account.", form_required=True)] = ""


class StaticAccountRoutes(Provisioning):
    @list_("static-accounts", "static-account")
    async def list_static_accounts(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the static accounts."""
        return await list_response(req, "static-account/", p)

    @read("static-account/{name}")
    async def read_static_account(self, req: Request, p: Name) -> dict[str, Any]:
        """Read a static account. Only the roles that this engine manages are returned."""
        account = await self.account(req.storage, f"static-account/{p.name}")
        if account is None:
            raise NotFound
        return {
            "secret_type": account.secret_type,
            "service_account_email": account.email,
            "service_account_project": account.project,
            **({"bindings": account.bindings} if account.bindings else {}),
            **({"token_scopes": account.token_scopes} if account.secret_type == TOKEN else {}),
        }

    async def static_account_exists(self, req: Request, p: Name) -> bool:
        return await req.storage.get(f"static-account/{p.name}") is not None

    @update("static-account/{name}", exists="static_account_exists", external=True)
    async def write_static_account(self, req: Request, p: StaticAccountParams) -> Response | None:
        """Create or update a static account. The service account must exist."""
        storage_key = f"static-account/{p.name}"
        async with self.lock(storage_key):
            google, old = await self.current_google(), await self.current_account(storage_key)
            desired = await _desired_account(google, p, old)
            warnings = account_warnings(desired, p)
            if old is None:
                await self._create(google, storage_key, desired)
            elif desired.bindings == old.bindings:
                await self.store_scopes(storage_key, desired)
            else:
                warnings += await self._change_roles(google, storage_key, old, desired)
        self.system.notify(f"gcp/static-account-{req.op}", req.path, lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    @delete("static-account/{name}", external=True, loses="details")
    async def delete_static_account(self, req: Request, p: Name) -> Response | None:
        """Delete a static account. The service account is kept, but loses the roles that this engine granted."""
        storage_key = f"static-account/{p.name}"

        async def forget(view: View) -> None:
            view.delete(storage_key)

        async with self.lock(storage_key):
            old = await self.current_account(storage_key)
            if old is None:
                return None
            warnings = await self.remove_unused(storage_key, cleanup_details(old), forget)
        self.system.notify("gcp/static-account-delete", req.path, lambda: {"name": p.name})
        return Response(warnings=warnings) if warnings else None

    @update("static-account/{name}/rotate-key", external=True)
    async def rotate_static_account_key(self, req: Request, p: Name) -> None:
        """Rotate the key that generates a static account's access tokens. The old key is deleted a few minutes later,
        once Google accepts the new one.
        """
        storage_key = f"static-account/{p.name}"
        async with self.lock(storage_key):
            old = await self.current_account(storage_key)
            if old is None:
                raise InvalidRequest(f"static account '{p.name}' not found")
            if old.secret_type != TOKEN:
                raise InvalidRequest("cannot rotate key for non-access-token static account")
            await self.add_token_key(await self.current_google(), storage_key, old)
        self.system.notify("gcp/static-account-rotate-key", req.path, lambda: {"name": p.name})

    async def _create(self, google: GoogleClient, storage_key: str, desired: Account) -> None:
        """Set up a new static account: grant the IAM roles that it lacks, create a key if it issues access tokens, and
        store it at ``storage_key``. An intent undoes the changes on failure.
        """
        account = replace(desired, granted=await _missing_roles(google, desired.email, desired.bindings))
        async with self.system.intend("account", {"place": storage_key, **cleanup_details(account)}) as intent:
            await self.grant(google, account.email, account.granted)
            if account.secret_type == TOKEN:
                await self.add_token_key(google, storage_key, account)

            async def store(view: View) -> None:
                if account.secret_type != TOKEN:
                    self.store(view, storage_key, account)

            await self.system.transact(store, settles=intent)

    async def _change_roles(self, google: GoogleClient, storage_key: str, old: Account, desired: Account) -> list[str]:
        """Add the roles of new bindings, and remove those that only the old ones have. Returns warnings."""
        kept = {
            name: common
            for name, roles in old.granted.items()
            if (common := [role for role in roles if role in desired.bindings.get(name, ())])
        }
        new = {
            name: remaining
            for name, roles in desired.bindings.items()
            if (remaining := [role for role in roles if role not in kept.get(name, ())])
        }
        added = await _missing_roles(google, old.email, new)
        granted = {name: [*kept.get(name, ()), *added.get(name, ())] for name in {**kept, **added}}

        async def store(view: View) -> None:
            current = await self.account(view, storage_key) or desired
            self.store(view, storage_key, replace(desired, granted=granted, keys=current.keys))

        async with self.system.intend("account", {"place": storage_key, **cleanup_details(old, added)}) as intent:
            await self.grant(google, old.email, added)
            return await self.remove_unused(storage_key, cleanup_details(old), store, intent)


async def _desired_account(google: GoogleClient, p: StaticAccountParams, old: Account | None) -> Account:
    """Validate a request, and return the account as it should be afterwards. Raises InvalidRequest if it is invalid."""
    if old is not None:
        if "secret_type" in p.given and p.secret_type != old.secret_type:
            raise InvalidRequest(f'cannot update secret_type - currently "{old.secret_type}"')
        if p.service_account_email and p.service_account_email != old.email:
            raise InvalidRequest(f'cannot update email - currently "{old.email}"')
        return apply_params(old, p)
    if p.secret_type == TOKEN and not p.token_scopes:
        raise InvalidRequest("non-empty token_scopes must be provided for generating access token secrets")
    service_account = await require_service_account(google, p.service_account_email)
    return apply_params(Account(service_account.id, service_account.email, service_account.project, p.secret_type), p)


async def require_service_account(google: GoogleClient, email: str) -> ServiceAccount:
    """Look up a service account, which may have just been created. Raises InvalidRequest if it cannot be read."""
    if not email:
        raise InvalidRequest("email is required: set service_account_email")
    try:
        return await google.service_account(email)
    except ApiError as error:
        if error.upstream_status in (403, 404):
            raise InvalidRequest(
                f"cannot look up the account in GCP: service account {email[:256]!r} should exist, and the configured"
                f" credentials need the iam.serviceAccounts.get permission on it: {error}"
            ) from None
        raise


async def _missing_roles(google: GoogleClient, email: str, roles: policies.Roles) -> Mapping[str, list[str]]:
    """Return the roles that an account does not have yet. Roles that it already has are not managed by this engine."""
    missing = {}
    for name, requested in roles.items():
        present = await policies.current_roles(google, resources.parse(name), email)
        if absent := [role for role in requested if role not in present]:
            missing[name] = absent
    return missing
