"""The public API for seals (entry point group ``caveau.seals``).

The entry point names a class that implements ``Seal``. A subclass of ``KmsSeal`` needs only ``type``, ``from_config``,
``encrypt`` and ``decrypt``.
"""

from ...common.errors import InvalidRequest, StoreError
from . import Seal, Versioned, WrongSealKey
from .kms import KmsSeal
from .settings import Settings

__all__ = [
    "InvalidRequest", "KmsSeal", "Seal", "Settings", "StoreError", "Versioned", "WrongSealKey",
]  # fmt: skip
