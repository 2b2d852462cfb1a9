"""Validates the stored seal configuration, which is plain JSON without a checksum."""

from contextlib import suppress
from typing import Any

import orjson

from ...common.errors import InvalidRequest
from ...storage.damage.bit_flips import text_variants
from ...storage.seals.group import MULTISEAL_TYPE
from ...storage.seals.shamir import ShamirSeal
from ..mounts import plugins
from ..seal.shares import ShareConfig


def parse_seal_config(raw: bytes) -> dict[str, Any] | None:
    """Parse the stored seal configuration, or return None if it is damaged."""
    with suppress(ValueError, InvalidRequest):
        match config := orjson.loads(raw):
            case {"type": str(type_), "shares": int(shares), "threshold": int(threshold)} if not _is_garbled(type_):
                if shares or threshold:  # with auto-unseal, there may be no recovery shares
                    ShareConfig(shares, threshold).check()
                return dict(config)
    return None


def is_known_seal_type(seal_type: str) -> bool:
    return seal_type in (ShamirSeal.type, MULTISEAL_TYPE) or plugins.find("seal", seal_type) is not None


def _is_garbled(seal_type: str) -> bool:
    """Return whether a type is one bit away from a known one. Any other may be that of a plugin that was removed."""
    return not is_known_seal_type(seal_type) and any(map(is_known_seal_type, text_variants(seal_type)))
