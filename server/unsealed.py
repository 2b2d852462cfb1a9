"""The parts of the server that are loaded when it is unsealed. Without them, a sealed server starts much faster."""

from __future__ import annotations

from .access.logins.token_auth import TokenAuth
from .audit.client_counts.counter import ClientCounter
from .events.webhooks.webhooks import Webhooks
from .identity.engine import IdentityEngine
from .namespaces.namespaces import Namespaces
from .pipeline.namespace_hooks import namespace_hooks
from .pipeline.pipeline import Pipeline
from .sys import system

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
