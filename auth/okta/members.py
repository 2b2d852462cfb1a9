"""Users and groups with policies: ``users/NAME`` and ``groups/NAME``."""

from typing import Any, override

from ...framework import Request, list_, read, update
from ...framework.params import PageParams
from .. import members


class Members(members.Members):
    """User and group mappings. Usernames are case-insensitive, but are listed as written, since Terraform compares
    them.
    """

    @list_("users")
    @override
    async def list_users(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the users that have a policy mapping."""
        names = (await super().list_users(req, PageParams(after=p.after.lower(), limit=p.limit)))["keys"]
        return {"keys": [(await self.get_member(req.storage, "user", name) or {}).get("name", name) for name in names]}

    @read("users/{name:some}")
    @override
    async def read_user(self, req: Request, p: members.Name) -> dict[str, Any]:
        """Read the policies and groups of a user."""
        user = await super().read_user(req, p)
        return {"policies": user["policies"], "groups": user["groups"]}

    @update("users/{name:some}")
    @override
    async def write_user(self, req: Request, p: members.UserParams) -> None:
        """Set the policies and groups of a user. The user need not exist yet.

        Okta also accepts a short name, such as ann for ann@example.net. That login gets the policies of users/ann, or
        those of users/ann@example.net if users/ann does not exist. The short name is denied while the full name is
        locked out. Failed logins are counted separately for each of the two names.
        """
        await self.store_member(req, "user", p, groups=sorted(set(p.groups)), name=p.name)
