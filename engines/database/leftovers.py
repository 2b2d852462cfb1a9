"""``leftovers``: dismisses the problem about what revocations and rotations have left in a database."""

from typing import Annotated

from ...framework import Field, Params, Request, delete
from ..accounts.leftovers import Leftovers


class LeftoverParams(Params):
    name: Annotated[str, Field("Name of the connection.")]


class LeftoverRoutes(Leftovers):
    leftover_problem_kind = "database_leftover"

    @delete("leftovers/{name}", not_in_vault=True)
    async def dismiss_leftovers(self, req: Request, p: LeftoverParams) -> None:
        """Dismiss the problem about the roles, sessions or unsaved changes that are left in a database."""
        self.clear_leftovers(req.storage, p.name)
