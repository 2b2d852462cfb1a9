"""Says how to replace a damaged file that ``caveau setup`` has written, and that the server cannot make again."""

from __future__ import annotations

import os
from pathlib import Path

_ADVICE = {
    "caveau.hcl": (
        "Correct the file, or restore it from a backup. Without one, move the file and the data directory away, and "
        'run "caveau setup -restore=SNAPSHOT". To keep the writes since that snapshot, then stop the server, and '
        "replace the new data directory with the old one."
    ),
    "ca.pem": 'To write the file again, delete it and run "caveau setup".',
}
_SETUP_FILES = {*_ADVICE, "unseal.key"}


def advice_for(file: str) -> str:
    """Return a line to append to an error about ``file``, or "" unless it is among the other files of a setup."""
    path = Path(file)
    if path.name in _ADVICE and all(os.path.lexists(path.with_name(name)) for name in _SETUP_FILES - {path.name}):
        return f"\n{_ADVICE[path.name]}"
    return ""
