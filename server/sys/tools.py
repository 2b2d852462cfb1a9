"""``sys/tools``: hashes and random bytes."""

from ...framework import Response, update
from ...framework.toolkit.tools import HashParams, RandomParams, hash_input, random_bytes
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup


class ToolRoutes(RouteGroup):
    @update("tools/hash[/{urlalgorithm}]", writes=False, in_namespaces=True, node="any")
    async def hash(self, req: CoreRequest, p: HashParams) -> dict[str, str]:
        """Hash the input."""
        return await hash_input(p)

    @update(
        "tools/random[/{urlbytes}]", "tools/random/{source}/{urlbytes}", writes=False, in_namespaces=True, node="any"
    )
    async def random(self, req: CoreRequest, p: RandomParams) -> Response:
        """Generate random bytes, from the entropy source in the path if it names one."""
        return random_bytes(p)
