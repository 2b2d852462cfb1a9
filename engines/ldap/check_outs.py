"""Service account check-out and check-in: the ``check-out`` and ``check-in`` routes of library sets."""

import secrets
from dataclasses import replace
from typing import Annotated, Any

from ...common.errors import InvalidRequest
from ...framework import Field, Intent, Lease, Request, Response, recover, renew, revoke, update
from ...framework.wire import SECONDS
from .library import LibraryRoutes
from .library_accounts import account_key, token_fingerprint
from .names import NestedName


class CheckOutParams(NestedName):
    ttl: Annotated[int, Field("How long the client needs the account, at most the ttl of the set.", SECONDS)] = 0


class CheckInParams(NestedName):
    service_account_names: Annotated[
        list[str], Field("The accounts to check in. Not needed if the client has only one.")
    ] = []  # noqa: RUF012


class CheckOutRoutes(LibraryRoutes):
    @update("library/{name:nested}/check-out")
    async def check_out(self, req: Request, p: CheckOutParams) -> Response:
        """Check out a service account. It is checked in automatically when its lease expires or is revoked."""
        library_set = await self.require_set(req.storage, p.name)
        for account in await self.load_accounts(req.storage, library_set.service_account_names):
            if account.is_available:
                break
        else:
            raise InvalidRequest("No service accounts available for check-out.")
        checked_out = replace(
            account, check_out=secrets.token_hex(16), entity=req.client.entity_id if req.client else "",
            token=token_fingerprint(req),
        )  # fmt: skip
        self.library_accounts.put_record(req.storage, account_key(account.username), checked_out)
        req.notify("ldap/library-check-out", lambda: {"name": p.name, "service_account": account.username})
        ttl = min(p.ttl, library_set.ttl or p.ttl) if "ttl" in p.given and p.ttl else library_set.ttl
        internal = {"set_name": p.name, "service_account_name": account.username, "check_out": checked_out.check_out}
        return Response(
            data={"service_account_name": account.username, "password": account.password},
            lease=Lease("check-out", ttl, library_set.max_ttl, internal=internal),
        )

    @renew("check-out")
    async def renew_check_out(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Renew a check-out with the current TTLs of its set. Raises InvalidRequest if it has been checked in."""
        library_set = await self.require_set(req.storage, lease.internal["set_name"])
        username = lease.internal["service_account_name"]
        account = await self.library_accounts.load_record(req.storage, account_key(username))
        if account is None or account.check_out != lease.internal["check_out"]:
            raise InvalidRequest(f"{username} is already checked in, please call check-out to regain it")
        return replace(lease, ttl=library_set.ttl, max_ttl=library_set.max_ttl)

    @revoke("check-out", external=True)
    async def revoke_check_out(self, req: Request, lease: Lease) -> None:
        """Check in the account of a lease, unless that has already happened; another client may have it by now."""
        await self._check_in(lease.internal["service_account_name"], lease.internal["check_out"])

    @update("library/{name:nested}/check-in", external=True)
    async def check_in(self, req: Request, p: CheckInParams) -> dict[str, Any]:
        """Check in service accounts that the caller has checked out. Their passwords are rotated."""
        return await self._check_in_accounts(req, p, force=False)

    @update("library/manage/{name:nested}/check-in", external=True)
    async def force_check_in(self, req: Request, p: CheckInParams) -> dict[str, Any]:
        """Force the check-in of service accounts, regardless of who checked them out."""
        return await self._check_in_accounts(req, p, force=True)

    async def _check_in_accounts(self, req: Request, p: CheckInParams, *, force: bool) -> dict[str, Any]:
        """Check in the accounts that the request names, or the only eligible one if it names none.

        Unless ``force`` is set or the set disables enforcement, the caller must have checked them out. Raises
        InvalidRequest otherwise.
        """
        library_set = await self.require_set(req.storage, p.name)
        force = force or library_set.disable_check_in_enforcement
        checked_out = [
            candidate
            for candidate in await self.load_accounts(req.storage, library_set.service_account_names)
            if candidate.check_out
        ]
        if p.service_account_names:
            requested = {account_key(username): username for username in p.service_account_names}
            if unknown := requested.keys() - {account_key(username) for username in library_set.service_account_names}:
                raise InvalidRequest(f'"{requested[min(unknown)]}" is not in the set "{p.name}"')
            checked_out = [candidate for candidate in checked_out if account_key(candidate.username) in requested]
            for account in checked_out:
                if not force and not account.is_checked_out_by(req):
                    raise InvalidRequest(
                        f"\"{account.username}\" can't be checked in because it wasn't checked out by the caller"
                    )
        else:
            checked_out = [candidate for candidate in checked_out if force or candidate.is_checked_out_by(req)]
            if len(checked_out) > 1:
                raise InvalidRequest(
                    'when multiple service accounts are checked out, the "service_account_names" to check in must be '
                    "provided"
                )
        for account in checked_out:
            await self._check_in(account.username, account.check_out)
        return {"check_ins": [account.username for account in checked_out]}

    async def _check_in(self, username: str, check_out: str) -> None:
        """Check in an account by rotating its password, provided that ``check_out`` is still its current check-out
        ID.
        """
        await self.library_accounts.rotate(account_key(username), unless=lambda account: account.check_out != check_out)

    @recover("library")
    async def recover_check_in(self, req: Request, intent: Intent) -> None:
        """Complete a check-in that was interrupted."""
        await self.library_accounts.recover_rotation(intent)
