"""Lists what revocations and rotations have left in an external system as problems, until an operator dismisses them.

They are stored, because the lease is gone, so no later attempt would report them again after a restart.
"""

from contextlib import suppress
from typing import ClassVar, override

import orjson

from ...common.errors import CaveauError
from ...framework.listing import list_recursive
from ...framework.problems import AdvanceNotice, Job
from ...framework.storage import View
from ...framework.toolkit.intact_reads import get_intact
from .rotation import AccountEngine

_FOLDER = "leftovers/"
_MAX_USERNAMES = 10


class Leftovers(AccountEngine):
    """Each ``name``, such as a connection or a role, has one entry, with the latest usernames for each description.

    Subclasses provide the route ``leftovers/NAME``, which dismisses it.
    """

    leftover_problem_kind: ClassVar[str]

    @override
    async def setup(self, storage: View) -> None:
        await super().setup(storage)
        for key in await list_recursive(storage, _FOLDER) if self.context.active else ():
            self._report(key.removeprefix(_FOLDER), orjson.loads(await get_intact(storage, key) or b"{}"))

    async def record_leftover(self, name: str, description: str, username: str) -> None:
        """Never fails, because the external system has already been changed."""

        async def add(view: View) -> dict[str, list[str]]:
            users: dict[str, list[str]] = orjson.loads(await get_intact(view, _FOLDER + name) or b"{}")
            users[description] = [*dict.fromkeys([username, *users.get(description, ())])][: _MAX_USERNAMES + 1]
            view.put(_FOLDER + name, orjson.dumps(users))
            return users

        users = {description: [username]}
        with suppress(CaveauError):
            users = await self.system.transact(add)
        self._report(name, users)

    async def remove_leftover(self, name: str, description: str, username: str) -> None:
        """Never fails. A list that has been shortened stays, because it also stands for users that it does not name."""

        async def remove(view: View) -> dict[str, list[str]] | None:
            users: dict[str, list[str]] = orjson.loads(await get_intact(view, _FOLDER + name) or b"{}")
            if username not in (names := users.get(description, [])) or len(names) > _MAX_USERNAMES:
                return None
            names.remove(username)
            if users := {text: names for text, names in users.items() if names}:
                view.put(_FOLDER + name, orjson.dumps(users))
            else:
                view.delete(_FOLDER + name)
            return users

        with suppress(CaveauError):
            if users := await self.system.transact(remove):
                self._report(name, users)
            elif users is not None:
                self._leftover_job(name).clear()

    def clear_leftovers(self, storage: View, name: str) -> None:
        storage.delete(_FOLDER + name)
        self._leftover_job(name).clear()

    def _report(self, name: str, users: dict[str, list[str]]) -> None:
        causes = [
            f"{description}: {', '.join(names[:_MAX_USERNAMES])}" + " and others" * (len(names) > _MAX_USERNAMES)
            for description, names in users.items()
        ]
        self._leftover_job(name).fail(AdvanceNotice("; ".join(causes) or "the details are damaged"))

    def _leftover_job(self, name: str) -> Job:
        return self.context.job(_FOLDER + name, self.leftover_problem_kind)
