"""Everything needed to write a secrets engine. This package imports no other part of Caveau.

An engine is a class of routes (``Engine``, ``read``, ``update``, ...) with typed parameters (``Params``, ``Field``). It
accesses storage through a ``View``. ``__all__`` is the public API for the entry point group ``caveau.engines``.

The modules directly in this package define that API. The subpackages contain internal helpers.
"""

from . import moved as moved  # installs the finder for old module names
from .engine import Context, Engine, System
from .errors import CaveauError, InvalidRequest, MultipleErrors, NotFound, PermissionDenied, Unavailable, existing
from .leases import recover, renew, revoke
from .listing import list_response
from .memo import Memo
from .messages import AS_SENT, Auth, Intent, Lease, Request, Response
from .params import Field, NoParams, PageParams, Params
from .records import dataclass, record_class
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
