"""The policies of users and groups: ``users/NAME`` and ``groups/NAME``."""

from collections.abc import Callable
from typing import Any, override

from ...framework import Request, read
from ...framework.storage import ReadView
from .. import members
from .config import Config, ConfigRoutes


class Members(members.Members, ConfigRoutes):
    @override
    async def name_normalizer(self, storage: ReadView) -> Callable[[str], str]:
        return (await self.config(storage) or Config()).stored_name

    @override
    async def has_case_sensitive_names(self, storage: ReadView) -> bool:
        return (await self.config(storage) or Config()).case_sensitive_names

    @read("users/{name:some}")
    @override
    async def read_user(self, req: Request, p: members.Name) -> dict[str, Any]:
        """Read the policies and groups of a user."""
        user = await super().read_user(req, p)
        normalize = await self.name_normalizer(req.storage)
        return user | {"groups": ",".join(sorted({normalize(group) for group in user["groups"]}))}
