"""The parts of the server that are loaded when it is unsealed. Without them, a sealed server starts much faster."""

from .access.leases.abandoned import store_abandoned
from .access.logins import token_auth  # noqa: F401  # every namespace has it
from .audit.client_counts.counter import ClientCounter
from .damage.requests import execute_despite_damage
from .namespaces.namespaces import Namespaces
from .pipeline.pipeline import Pipeline
from .upgrade import upgrade_installation

__all__ = [
    "ClientCounter",
    "Namespaces",
    "Pipeline",
    "execute_despite_damage",
    "store_abandoned",
    "upgrade_installation",
]
