"""Grants roles and keys to service accounts, and cleans up unused ones.

An intent is recorded before anything is created in Google Cloud. ``settle`` later compares it with what is stored.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, override

from ...clouds.gcp.api import GoogleClient, account_path
from ...clouds.gcp.config import parse_key
from ...clouds.gcp.keys import delete_key, key_file
from ...common.errors import CaveauError, InvalidRequest
from ...framework import Intent, Request, recover
from ...framework.clients.json_api import ApiError
from ...framework.storage import ReadView, View
from . import policies, resources
from .accounts import Account
from .keys import KeyRoutes

KEY_PROPAGATION_SECONDS = 300.0
"""How long a new key takes to propagate in Google Cloud."""


class Provisioning(KeyRoutes):
    async def account(self, storage: ReadView, place: str) -> Account | None:
        """Load the roleset or static account at a storage key such as ``roleset/NAME``, or return None."""
        raw = await storage.get(place)
        return None if raw is None else Account.load(raw)

    async def current_account(self, storage_key: str) -> Account | None:
        """Like ``account``, but outside the request's transaction, which would fail if the account changed."""
        return await self.system.transact(lambda view: self.account(view, storage_key))

    async def grant(self, google: GoogleClient, email: str, roles: policies.Roles) -> None:
        """Add ``roles`` for the service account to the IAM policy of each resource."""
        for name, resource_roles in roles.items():
            await self._change_policy(google, name, email, add=resource_roles)

    async def _change_policy(self, google: GoogleClient, name: str, email: str, **changes: Collection[str]) -> None:
        async with self.lock(f"policy/{name}"):  # avoids retries caused by our own concurrent updates
            await policies.update_roles(google, resources.parse(name), email, **changes)

    async def add_token_key(self, google: GoogleClient, storage_key: str, account: Account) -> None:
        """Create a new key for an account's access tokens, and store the account with it."""
        async with self.new_key(google, account.email, account.project) as new:

            async def store(view: View) -> None:
                keys = (key_file(new.response), *account.keys)
                self.record_key(view, account.email, new.id)
                self.store(view, storage_key, replace(account, keys=keys, renewed=self.clock.time()))

            await self.system.transact(store, settles=new.intent)

    def store(self, storage: View, storage_key: str, account: Account) -> None:
        """Store an account, and schedule the deletion of any old keys for when the new one has propagated."""
        storage.put(storage_key, account.dump())
        if len(account.keys) > 1:
            self.system.schedule(storage, account.renewed + KEY_PROPAGATION_SECONDS, storage_key)

    async def store_scopes(self, storage_key: str, account: Account) -> None:
        """Update only the token scopes of the stored account."""

        async def change(view: View) -> None:
            current = await self.account(view, storage_key)
            if current is not None:
                view.put(storage_key, replace(current, token_scopes=account.token_scopes).dump())

        await self.system.transact(change)

    @override
    async def due(self, storage: View, id: str) -> None:
        """Delete the old keys of the account with the storage key ``id``. Other IDs are passed to the base class."""
        account = await self.current_account(id) if id.startswith(("roleset/", "static-account/")) else None
        if account is None:
            await super().due(storage, id)
            return
        if len(account.keys) < 2 or not self.clock.is_due(account.renewed + KEY_PROPAGATION_SECONDS):
            return
        google = await self.google(storage)
        try:
            await google.request_access_token(parse_key(account.keys[0]))
            for old in account.key_ids[1:]:
                await delete_key(google, account.path, old)
                await self.delete_key_records(storage, account.email, old)
        except InvalidRequest as error:
            self.context.job(id).fail(f"the old keys of {account.email} could not be deleted yet", error)
            self.system.schedule(storage, self.clock.time() + KEY_PROPAGATION_SECONDS, id)
            return
        current = await self.account(storage, id)
        if current is not None and current.keys == account.keys:
            storage.put(id, replace(current, keys=current.keys[:1]).dump())

    # Cleanup of unused resources

    async def remove_unused(
        self,
        storage_key: str,
        unused: Mapping[str, Any],
        store: Callable[[View], Awaitable[None]],
        settles: Intent | None = None,
    ) -> list[str]:
        """Run ``store`` in a transaction, and then remove what the account no longer uses. See ``settle`` for
        ``unused``.

        If the removal fails, it is retried in the background, and a warning is returned.
        """
        is_stored = False
        try:
            async with self.system.intend("account", {"place": storage_key, **unused}) as intent:
                await self.system.transact(store, settles=settles)
                is_stored = True
                await self.settle(intent.details)

                async def end(view: View) -> None:
                    if unused["marks"] is not None:  # a new account may not have been visible yet
                        only_account = {**intent.details, "granted": {}, "keys": []}
                        self.schedule_recheck(view, replace(intent, details=only_account))

                await self.system.transact(end, settles=intent)
        except (CaveauError, TimeoutError) as error:
            if not is_stored:
                raise
            reason = str(error) or "Google is not responding"
            return [
                f"the previous resources of {unused['email']} could not be removed yet, and this will be "
                f"retried: {reason}"
            ]
        return []

    @recover("account")
    async def settle_account(self, req: Request, intent: Intent) -> None:
        """Remove what an interrupted request has created, or was about to remove."""
        async with self.lock(intent.details["place"]):
            await self.settle(intent.details)

    async def settle(self, details: Mapping[str, Any]) -> None:
        """Remove everything in ``details`` that the roleset or static account at its ``place`` does not use.

        That covers the roles in ``granted``, the ``keys``, and the service account itself if its fields match
        ``marks``. If ``marks`` is None, the service account is kept. The caller must hold the account's lock.
        """
        email, project, google = details["email"], details["project"], await self.current_google()
        users = await self.system.transact(partial(self._claim_roles, details=details))
        owner = users.get(details["place"])
        problem: InvalidRequest | None = None
        for name, roles in details["granted"].items():
            if unused_roles := {*roles} - {role for user in users.values() for role in user.granted.get(name, ())}:
                try:
                    await self._change_policy(google, name, email, remove=unused_roles)
                except InvalidRequest as error:
                    if not (isinstance(error, ApiError) and error.is_not_found):  # a deleted resource has no roles
                        problem = error
        if owner is None and details["marks"] is not None:
            await _delete_account(google, email, project, details["marks"])
            await self.system.transact(partial(self.delete_key_records, email=email))
        else:
            for id in {*details["keys"]} - {*(owner.key_ids if owner else ())}:
                await delete_key(google, account_path(email, project), id)
                await self.system.transact(partial(self.delete_key_records, email=email, id=id))
        if problem is not None:
            raise problem

    async def _claim_roles(self, view: View, details: Mapping[str, Any]) -> dict[str, Account]:
        """Return the rolesets and static accounts that use the service account in ``details``, by storage key.

        They may list roles that they took for pre-existing ones, but that an interrupted request or another static
        account has granted. These are added to their ``granted`` roles, so that they are removed with the last one.
        """
        places = {details["place"]}
        if details["marks"] is None:  # The service account is kept.
            places.update(f"static-account/{name}" for name in await view.list("static-account/"))
        users = {}
        for place in places:
            account = await self.account(view, place)
            if account is not None and account.email == details["email"]:
                users[place] = _with_granted(account, details["granted"])
                if users[place] != account:
                    view.put(place, users[place].dump())
        return users


def _with_granted(account: Account, added: policies.Roles) -> Account:
    """Return the account with those roles of ``added`` that its bindings list among its ``granted`` roles."""
    managed = {name: {*added.get(name, ()), *account.granted.get(name, ())} for name in account.bindings}
    granted = {name: [role for role in roles if role in managed[name]] for name, roles in account.bindings.items()}
    return replace(account, granted={name: roles for name, roles in granted.items() if roles})


def cleanup_details(
    account: Account, granted: policies.Roles | None = None, marks: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """Describe an account's roles and keys in the form that ``settle`` takes."""
    return {
        "email": account.email, "project": account.project, "marks": marks, "keys": account.key_ids,
        "granted": account.granted if granted is None else granted,
    }  # fmt: skip


async def _delete_account(google: GoogleClient, email: str, project: str, marks: Mapping[str, str]) -> None:
    """Delete a service account if its fields match ``marks``, which protects another account with the same name."""
    try:
        service_account = await google.request("GET", "iam", account_path(email, project))
        if all(service_account.get(name) == value for name, value in marks.items()):
            await google.request("DELETE", "iam", account_path(str(service_account["uniqueId"]), project))
    except ApiError as error:
        if not error.is_not_found:
            raise
