"""Migrates the keys of the TOTP engine of Vault and OpenBao."""

from collections.abc import Mapping
from typing import Any

import orjson

from ..framework import Engine
from ..framework.adoption import NewMount, OldMount, skip_on_error
from ..framework.totp import ALGORITHMS, Totp, base32_key
from .totp import Key


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate all TOTP keys from ``old`` to ``new``."""
    for storage_key in old.keys("key/"):
        with skip_on_error(new, f"keys/{storage_key.removeprefix('key/')}"):
            await new.put(storage_key, orjson.dumps(_convert_key(old.json(storage_key))))


def _convert_key(stored: Mapping[str, Any]) -> Key:
    """Convert a TOTP key from Vault's storage format."""
    algorithm = ALGORITHMS[stored["algorithm"]]
    totp = Totp(base32_key(stored["key"]), stored["period"], stored["digits"], algorithm, stored["skew"])
    return Key(totp, stored["issuer"], stored["account_name"])
