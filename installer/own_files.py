"""Replaces and removes the setup's files with fixed names, and keeps a copy of any that it has not written itself."""

import hashlib
import json
import secrets
from contextlib import suppress
from pathlib import Path

from ..cli import terminal
from ..common.host.files import write_private
from .earlier_files import is_from_earlier_release
from .site import Site

_RECORD_NAME = "setup-files.json"


def write(site: Site, path: Path, content: bytes) -> None:
    """Write a file that everyone can read. Raises OSError."""
    record = _read_record(site)
    _keep_if_foreign(path, record, content)
    write_private(path, content, 0o644)
    if record.get(str(path)) != (digest := _digest(content)):
        write_private(site.config / _RECORD_NAME, json.dumps(record | {str(path): digest}, indent=2).encode(), 0o644)


def remove(site: Site, path: Path) -> None:
    """Remove a file if it exists. Raises OSError."""
    _keep_if_foreign(path, _read_record(site), b"")
    path.unlink(missing_ok=True)


def move_aside(directory: Path) -> None:
    """Free a name that the setup needs for a directory. Raises OSError."""
    _report(directory, directory.rename(f"{directory}.replaced-{secrets.token_hex(4)}"))


def _keep_if_foreign(path: Path, record: dict[str, str], new: bytes) -> None:
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        return
    digest = _digest(content)
    is_own = record[str(path)] == digest if str(path) in record else is_from_earlier_release(content)
    if not is_own and content not in (b"", new):
        # systemd and the shell ignore this suffix. A script that repeats its edit before each setup leaves one copy.
        kept = Path(f"{path}.replaced-{digest[:8]}")
        write_private(kept, content)  # The original may be a link into a private directory.
        _report(path, kept)


def _report(path: Path, kept: Path) -> None:
    advice = ' To make lasting changes to a unit, use "systemctl edit".' if "systemd" in path.parts else ""
    terminal.warn(
        f"{path} may not be the setup's own, or was edited. It is kept as {kept}, where it has no effect.{advice}"
    )


def _read_record(site: Site) -> dict[str, str]:
    """Return the digest of what the setup has last written to each path."""
    with suppress(OSError, ValueError):  # Without the record, the setup only keeps more copies.
        if isinstance(record := json.loads((site.config / _RECORD_NAME).read_bytes()), dict):
            return record
    return {}


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
