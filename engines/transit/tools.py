"""``hash`` and ``random``, which need no key."""

from ...common.errors import InvalidRequest
from ...framework.engine import Engine
from ...framework.messages import Request, Response
from ...framework.routes import update
from ...framework.toolkit.tools import HashParams, RandomParams, hash_input, random_bytes


class ToolRoutes(Engine):
    @update("hash[/{urlalgorithm:some}]", writes=False)
    async def hash(self, req: Request, p: HashParams) -> dict[str, str]:
        """Hash the input."""
        if "input" not in p.given:
            raise InvalidRequest("input missing")
        return await hash_input(p)

    @update("random[/{urlbytes}]", writes=False)
    async def random(self, req: Request, p: RandomParams) -> Response:
        """Generate random bytes."""
        return random_bytes(p)

    @update("random/{source}/{urlbytes}", writes=False)
    async def random_from(self, req: Request, p: RandomParams) -> Response:
        """Generate random bytes from a source of entropy."""
        return random_bytes(p)
