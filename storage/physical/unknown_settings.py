"""Warns about unknown settings in a configuration block. As in Vault, they do not prevent the server from starting."""

import logging
from collections.abc import Iterable

_log = logging.getLogger("caveau.storage")


def warn_of_unknown(block: str, names: Iterable[str]) -> None:
    """Log that the settings ``names``, if any, are ignored. ``block`` names the block, such as ``storage "raft"``."""
    if listed := ", ".join(sorted(names)):
        _log.warning("%s: ignoring unknown setting %s", block, listed)
