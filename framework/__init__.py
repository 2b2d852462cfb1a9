"""Everything needed to write a secrets engine or auth method. This package imports no other part of Caveau.

An engine is a class of routes (``Engine``, ``read``, ``update``, ...) with typed parameters (``Params``, ``Field``). It
accesses storage through a ``View``.
"""

from .engine import Context, Engine, System
from .leases import recover, renew, revoke
from .messages import Auth, Intent, Lease, Request, Response
from .params import Field, NoParams, Params
from .routes import delete, head, list_, patch, read, route, scan, update
from .storage import ReadView, View

__all__ = [
    "Auth", "Context", "Engine", "Field", "Intent", "Lease", "NoParams", "Params", "ReadView", "Request",
    "Response", "System", "View", "delete", "head", "list_", "patch", "read", "recover", "renew", "revoke", "route",
    "scan", "update",
]  # fmt: skip
