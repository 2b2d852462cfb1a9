"""The objects from which the services of route groups are taken. No group receives them."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from ...common.errors import Sealed
from ..access.requests.area import Area

if TYPE_CHECKING:
    from ..namespaces.namespaces import Namespaces
    from ..namespaces.tenant import Tenant
    from .components import Components


class Scope:
    """The server, and the namespace of a mount. A sealed server has no namespace."""

    def __init__(self, core: Components, unsealed: tuple[Namespaces, Tenant] | None = None) -> None:
        self.core = core
        self._unsealed = unsealed

    @property
    def namespaces(self) -> Namespaces:
        return self._require_unsealed()[0]

    @property
    def tenant(self) -> Tenant:
        return self._require_unsealed()[1]

    def _require_unsealed(self) -> tuple[Namespaces, Tenant]:
        if self._unsealed is None:
            raise Sealed
        return self._unsealed

    def area(self, *keys: str) -> Area:
        return Area(self.tenant.store, *keys)


Services = Mapping[str, Callable[[Scope], object]]
"""The functions that create services, by the name of the field that receives the result."""
