"""The base class of engines whose work in another system continues after its request, and has no intent."""

from typing import ClassVar

from ..engine import Engine
from ..storage import ReadView


class LeavesUnfinishedWork(Engine):
    """If such a mount is removed before its work has finished, the server lists the work as abandoned."""

    finished_when: ClassVar[str]
    """Completes the sentence "its mount was disabled before". ``{type}`` stands for the type of the mount."""

    async def retire(self) -> None:
        """Called before ``cleanup`` when the mount is removed, after its leases were revoked."""

    async def has_unfinished_work(self, storage: ReadView) -> bool:
        raise NotImplementedError
