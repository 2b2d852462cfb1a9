"""Cross-account access: the STS role to assume for each AWS account (``config/sts/ACCOUNT_ID``)."""

from dataclasses import replace
from typing import Annotated, Any

import orjson

from ...clouds.aws.api import AssumedRole
from ...clouds.aws.arn import Principal
from ...common.errors import InvalidRequest, NotFound
from ...common.records import record_class
from ...framework import Engine, Field, Params, Request, delete, list_, read, update
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored, to_stored


@record_class(frozen=True, slots=True)
class Account:
    """A stored AWS account and the role to assume in it. Without a role, the configured credentials are used
    directly.
    """

    id: str
    sts_role: str = ""
    external_id: str = ""

    @property
    def role(self) -> AssumedRole | None:
        return AssumedRole(self.sts_role, self.external_id) if self.sts_role else None


class AccountId(Params):
    account_id: Annotated[str, Field("ID of the AWS account.")]


class AccountParams(AccountId):
    sts_role: Annotated[str, Field("ARN of the role to assume for requests about this account.")] = ""
    external_id: Annotated[str, Field("External ID that the role requires.")] = ""


class Accounts(Engine):
    """Endpoints for cross-account STS roles."""

    async def get_account(self, storage: ReadView, id: str) -> Account:
        """Return the STS settings of an account, or defaults that use the configured credentials directly."""
        raw = await storage.get(f"sts/{id}")
        return Account(id) if raw is None else from_stored(Account, orjson.loads(raw))

    @list_("config/sts")
    async def list_accounts(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the accounts that have an STS role."""
        return await list_response(req, "sts/", p)

    @read("config/sts/{account_id}")
    async def read_account(self, req: Request, p: AccountId) -> dict[str, Any]:
        """Read the STS role of an account."""
        account = await self.get_account(req.storage, p.account_id)
        if not account.sts_role:
            raise NotFound
        return {"sts_role": account.sts_role, "external_id": account.external_id}

    @update("config/sts/{account_id}")
    async def write_account(self, req: Request, p: AccountParams) -> None:
        """Set the STS role to assume for an account. Settings that are omitted keep their values."""
        changes = {name: getattr(p, name) for name in p.given - {"account_id"}}
        account = replace(await self.get_account(req.storage, p.account_id), **changes)
        if not account.sts_role:
            raise InvalidRequest("missing sts role" if "sts_role" not in p.given else "sts role cannot be empty")
        if Principal.parse(account.sts_role).kind != "role":
            raise InvalidRequest("sts_role must be the ARN of a role")
        req.storage.put(f"sts/{p.account_id}", to_stored(account))

    @delete("config/sts/{account_id}", loses="nothing")
    async def delete_account(self, req: Request, p: AccountId) -> None:
        """Delete the STS role of an account, so that the configured credentials are used for it directly."""
        req.storage.delete(f"sts/{p.account_id}")
