"""Everything needed to write a secrets engine. Of Caveau, this package imports only ``common``.

An engine is a class of routes (``Engine``, ``read``, ``update``, ...) with typed parameters (``Params``, ``Field``). It
accesses storage through a ``View``. ``__all__`` is the public API for the entry point group ``caveau.engines``.

The modules directly in this package define that API. The subpackages contain internal helpers.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..common.errors import (
        CaveauError,
        InvalidRequest,
        MultipleErrors,
        NotFound,
        PermissionDenied,
        Unavailable,
        existing,
    )
    from ..common.records import dataclass, record_class
    from .engine import Context, Engine, System
    from .leases import recover, renew, revoke
    from .listing import list_response
    from .memo import Memo
    from .messages import AS_SENT, Auth, Intent, Lease, Request, Response
    from .params import Field, NoParams, PageParams, Params
    from .repair import RepairRules
    from .routes import delete, head, list_, patch, read, route, scan, update
    from .settings import Settings
    from .storage import ReadView, View
    from .stored_record import later_field
    from .wire import LOWER_NAME, name_wire

__all__ = [
    "AS_SENT", "LOWER_NAME", "Auth", "CaveauError", "Context", "Engine", "Field", "Intent", "InvalidRequest", "Lease",
    "Memo", "MultipleErrors", "NoParams", "NotFound", "PageParams", "Params", "PermissionDenied", "ReadView",
    "RepairRules", "Request", "Response", "Settings", "System", "Unavailable", "View", "dataclass", "delete",
    "existing", "head", "later_field", "list_", "list_response", "name_wire", "patch", "read", "record_class",
    "recover", "renew", "revoke", "route", "scan", "update",
]  # fmt: skip

_NAMES_BY_MODULE = {
    ".engine": "Context Engine System",
    "..common.errors": "CaveauError InvalidRequest MultipleErrors NotFound PermissionDenied Unavailable existing",
    ".leases": "recover renew revoke",
    ".listing": "list_response",
    ".memo": "Memo",
    ".messages": "AS_SENT Auth Intent Lease Request Response",
    ".params": "Field NoParams PageParams Params",
    "..common.records": "dataclass record_class",
    ".repair": "RepairRules",
    ".routes": "delete head list_ patch read route scan update",
    ".settings": "Settings",
    ".storage": "ReadView View",
    ".stored_record": "later_field",
    ".wire": "LOWER_NAME name_wire",
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Import a public name or a module on first use, so that a client can use a helper without loading the API."""
        for module, names in _NAMES_BY_MODULE.items():
            if name in names.split():
                return globals().setdefault(name, getattr(import_module(module, __name__), name))
        try:
            return import_module(f".{name}", __name__)
        except ModuleNotFoundError as error:
            if error.name != f"{__name__}.{name}":
                raise
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}") from None

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
