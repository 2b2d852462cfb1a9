"""The parts of the server that are loaded when it is unsealed. Without them, a sealed server starts much faster."""

from __future__ import annotations

from .clients.counter import ClientCounter
from .identity.engine import IdentityEngine
from .logins.token_auth import TokenAuth
from .namespaces.namespaces import Namespaces
from .pipeline.namespace_hooks import namespace_hooks
from .pipeline.pipeline import Pipeline
from .sys import system
from .webhooks.webhooks import Webhooks

__all__ = [
    "ClientCounter",
    "IdentityEngine",
    "Namespaces",
    "Pipeline",
    "TokenAuth",
    "Webhooks",
    "namespace_hooks",
    "system",
]
