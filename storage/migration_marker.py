"""The marker that keeps a server from starting on a store while ``operator migrate`` or ``adopt`` is copying it."""

from typing import Any

import orjson

from ..common.errors import StoreError
from ..framework.storage import Physical

MARKER_KEY = "core/migration"
"""The key of the marker for an unfinished migration. It holds JSON with ``id``, plus ``after`` in the destination, and
``adoption`` while the data of a Vault or OpenBao server is being imported."""


async def read_marker(store: Physical) -> dict[str, Any] | None:
    raw = await store.get(MARKER_KEY)
    return None if raw is None else orjson.loads(raw)


async def check_no_migration(physical: Physical) -> None:
    """Raise StoreError if the store is part of an unfinished migration."""
    marker = await read_marker(physical)
    if marker is not None and marker.get("adoption"):
        raise StoreError(
            "the migration from the old server did not complete: run `caveau operator adopt` again, "
            "which starts from the beginning"
        )
    if marker is not None:
        raise StoreError(
            "this storage backend is part of an unfinished storage migration: "
            "run `caveau operator migrate` to finish the migration, or `caveau operator migrate -reset` to abandon it"
        )
