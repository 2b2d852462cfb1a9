"""The public API for storage backends (entry point group ``caveau.storage``).

The entry point names a class that implements ``Physical``. Its class method ``from_config`` receives the settings of
the ``storage`` block. The other protocols are optional.
"""

from ..common.errors import InvalidRequest, StoreError
from ..framework.storage import Batch, ExclusiveStore, ListsKeys, LockedStore, Physical, ReadsAhead, Snapshots
from .physical.listing import child_name, key_range, prefix_end
from .physical.unknown_settings import warn_of_unknown

__all__ = [
    "Batch", "ExclusiveStore", "InvalidRequest", "ListsKeys", "LockedStore", "Physical", "ReadsAhead", "Snapshots",
    "StoreError", "child_name", "key_range", "prefix_end", "warn_of_unknown",
]  # fmt: skip
