"""Advice about a server's storage, for the messages of its start."""

import shlex
from pathlib import Path

from ...common.errors import StorageDamaged
from ...storage.location import RepairNeeded, repair_advice
from ..config import ServerConfig


def with_repair_command(error: StorageDamaged, config: ServerConfig) -> str:
    """Return the message for damage that prevents the start, with the command that repairs this server's files."""
    advice = repair_hint(config)
    return f"{error.problem if isinstance(error, RepairNeeded) else error}. {advice}" if advice else str(error)


def repair_hint(config: ServerConfig) -> str:
    """Return how to repair this server's files, or an empty string if it has no files or no configuration file."""
    if not (config.sources and config.storage and config.storage.type in ("raft", "sqlite", "file")):
        return ""
    return repair_advice(shlex.join(f"-config={Path(source).absolute()}" for source in config.sources))


def storage_path_hint(config: ServerConfig) -> str:
    """Return a log message suffix with the absolute storage path, since a relative path may now resolve elsewhere."""
    path = config.storage.options.get("path") if config.storage else None
    return f": there is no data in {Path(path).absolute()} yet" if path else ""
