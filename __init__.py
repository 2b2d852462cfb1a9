"""Caveau: a self-hosted secrets server that speaks the HashiCorp Vault HTTP API."""

from typing import TYPE_CHECKING

__version__: str

VAULT_VERSION = "2.0.1"
"""The version that the API reports. Vault clients use it to decide which features are available. Many parse it as three
numbers and fail on any suffix."""

if not TYPE_CHECKING:

    def __getattr__(name: str) -> str:
        """Compute ``__version__`` lazily, because few commands need it."""
        if name != "__version__":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from .version import version

        globals()[name] = version()
        return globals()[name]
