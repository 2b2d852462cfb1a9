"""``acme/mgmt/account/keyid``: the API with which administrators inspect and revoke ACME accounts."""

from typing import Annotated, Any

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest, NotFound, existing
from ....framework.messages import Request
from ....framework.params import Field, PageParams, Params
from ....framework.routes import list_, read, update
from ....framework.storage import ReadView
from .orders import OrderRoutes
from .records import REVOKED, VALID, Account, Order


class KeyId(Params):
    keyid: Annotated[str, Field("Id of the account.")]


class NewStatus(KeyId):
    status: Annotated[str, Field("New status: revoked, or valid to reinstate the account.")] = ""


class ManagementRoutes(OrderRoutes):
    @list_("acme/mgmt/account/keyid")
    async def list_accounts(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the ids of the accounts of ACME clients, in all directories."""
        return {"keys": existing(await req.storage.list(Account.prefix, p.after, max(p.limit, 0)))}

    @read("acme/mgmt/account/keyid/{keyid:segment}")
    async def read_account(self, req: Request, p: KeyId) -> dict[str, Any]:
        """Show an account of an ACME client, with its orders."""
        account = await _require_account(req.storage, p)
        ids = await req.storage.list(f"{Order.prefix}{account.id}/")
        orders = [order for id_ in ids if (order := await Order.find(req.storage, account.id, id_)) is not None]
        return _describe_account(account) | {
            "orders": [await self._describe_order(req.storage, order) for order in orders]
        }

    @update("acme/mgmt/account/keyid/{keyid:segment}")
    async def change_account(self, req: Request, p: NewStatus) -> dict[str, Any]:
        """Revoke an account of an ACME client, or accept it again.

        Its certificates stay valid. While the account is revoked, its client can neither order certificates nor revoke
        them.
        """
        account = await _require_account(req.storage, p)
        if p.status not in (VALID, REVOKED):
            raise InvalidRequest(f'invalid status "{p.status}": use {REVOKED} or {VALID}')
        if account.status not in (VALID, REVOKED):
            raise InvalidRequest(
                f"the account was {account.status} by its ACME client, so its status can no longer be changed"
            )
        if p.status != account.status:
            if p.status == REVOKED:
                account.revoke(self.clock.time())
            else:
                account.status, account.seen, account.revoked = VALID, self.clock.time(), 0.0
            account.save(req.storage)
        return _describe_account(account)

    async def _describe_order(self, storage: ReadView, order: Order) -> dict[str, Any]:
        """Summarize an ACME order for the management API: its ID, current status, identifiers, expiry and certificate
        serial number.
        """
        expiry = rfc3339(int(order.expires))
        return {
            "cert_expiry": expiry if order.certificate else "",
            "cert_serial_number": order.serial,
            "identifiers": [identifier["value"] for identifier in order.identifiers],
            "order_expiry": expiry,
            "order_id": order.id,
            "status": await self.order_status(storage, order),
        }


async def _require_account(storage: ReadView, p: KeyId) -> Account:
    """Return the ACME account with the ID ``p.keyid``. Raises NotFound if it does not exist."""
    account = await Account.find(storage, p.keyid)
    if account is None:
        raise NotFound(f"ACME account {p.keyid} does not exist")
    return account


def _describe_account(account: Account) -> dict[str, Any]:
    """Summarize an ACME account for the management API: its ID, status, contacts, directory, external account binding,
    and creation and revocation times.
    """
    return {
        "contacts": account.contact,
        "created_time": rfc3339(int(account.created)) if account.created else "",
        "directory": account.directory,
        "eab": account.eab or {},
        "key_id": account.id,
        "revoked_time": rfc3339(int(account.revoked)) if account.revoked else "",
        "status": account.status,
    }
