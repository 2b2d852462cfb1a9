"""Detects a running server that uses a ``storage "file"`` directory, which has no lock.

Such a server has files open only while it reads or writes them. But its command line names its configuration, which
names the directory.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from ...common.formats.hcl import parse
from ...common.host.paths import exists, is_directory
from ...common.text import decode_file_text

_PROC_DIR = Path("/proc")  # only Linux has it
_STORAGE_BLOCKS = ("storage", "backend")
_CONFIG_FLAG = "config"


def server_using(directory: Path) -> int:
    """Return the PID of a local server whose data is in ``directory``, or 0 if none is visible to this user."""
    for process in _PROC_DIR.glob("[0-9]*"):
        try:
            arguments = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
            if "server" in arguments and any(
                _is_same_directory(process, path, directory) for path in _storage_paths(process, arguments)
            ):
                return int(process.name)
        except OSError:  # the process has exited, or is another user's
            continue
    return 0


def _storage_paths(process: Path, arguments: list[str]) -> Iterator[str]:
    """Yield the ``storage "file"`` paths in the configuration files on a server's command line."""
    for argument, following in zip(arguments, [*arguments[1:], ""], strict=True):
        name, equals, value = argument.partition("=")
        if argument.startswith("-") and name.lstrip("-") == _CONFIG_FLAG:
            config_path = _resolve_for_process(process, value if equals else following)
            for file in sorted(config_path.iterdir()) if is_directory(config_path) else [config_path]:
                if file.suffix in (".hcl", ".json") or file == config_path:
                    yield from _storage_paths_in_file(file)


def _storage_paths_in_file(file: Path) -> Iterator[str]:
    """Yield the ``storage "file"`` paths in one configuration file."""
    try:
        root = parse(decode_file_text(file.read_bytes()))
        for name in _STORAGE_BLOCKS:
            for (kind,), block, _ in root.blocks(name, 1):
                if kind == "file":
                    yield from (str(item.value) for item in block.all("path"))
    except ValueError:  # HclError or UnicodeDecodeError: no server can be running with this file
        return


def _is_same_directory(process: Path, path: str, directory: Path) -> bool:
    """Return whether ``path``, as the process sees it, is ``directory``."""
    resolved = _resolve_for_process(process, path)
    return exists(resolved) and resolved.samefile(directory)


def _resolve_for_process(process: Path, path: str) -> Path:
    """Resolve a path as the process sees it, which may be inside a container."""
    return process / "root" / path.lstrip("/") if path.startswith("/") else process / "cwd" / path
