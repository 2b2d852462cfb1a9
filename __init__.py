"""Caveau: a self-hosted secrets server that speaks the HashiCorp Vault HTTP API."""

import sys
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

    class _OldModuleNames:
        """Loads ``framework.moved`` if an old module name is imported before the framework, which is slow to import."""

        @staticmethod
        def find_spec(name: str, path: object = None, target: object = None) -> object:
            if not name.startswith(f"{__name__}."):
                return None
            from importlib import import_module

            return import_module(".framework.moved", __name__).FINDER.find_spec(name)

    sys.meta_path.append(_OldModuleNames)
