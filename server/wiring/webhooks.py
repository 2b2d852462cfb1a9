"""Creates the webhooks of the active node, once there are any."""

from typing import TYPE_CHECKING

from ...common.errors import NotActive
from ..access.requests.area import Area

if TYPE_CHECKING:
    from ..events.webhooks.webhooks import Webhooks
    from ..namespaces.namespaces import Namespaces
    from .components import Components

_WEBHOOKS_PREFIX = "core/webhooks/"


async def load_webhooks(namespaces: Namespaces) -> Webhooks | None:
    """Load the webhooks of a node that becomes active. Returns None, and imports nothing, if none are stored."""
    if not await namespaces.store.list(_WEBHOOKS_PREFIX, limit=1):
        return None
    webhooks = _new_webhooks(namespaces)
    await webhooks.load()
    return webhooks


def active_webhooks(core: Components) -> Webhooks:
    if core.namespaces is None or not core.namespaces.active:
        raise NotActive
    if core.webhooks is None:  # none were stored when this node became active
        core.webhooks = _new_webhooks(core.namespaces)
        core.webhooks.start()
    return core.webhooks


def _new_webhooks(namespaces: Namespaces) -> Webhooks:
    from ..events.webhooks.authorization import Owners
    from ..events.webhooks.webhooks import Webhooks

    area, problems = Area(namespaces.store, _WEBHOOKS_PREFIX), namespaces.store.problems
    webhooks = Webhooks(area, Owners(namespaces), namespaces.tree, namespaces.events, namespaces.clock, problems)
    namespaces.on_close.append(webhooks.close)
    return webhooks
