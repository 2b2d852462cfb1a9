"""Builds the shell command that adds libraries to the running installation of Caveau.

The command names the libraries and never Caveau itself. Caveau is not published in a package registry, so that name
could resolve to somebody else's package.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import sys
from collections.abc import Sequence
from importlib.metadata import requires
from importlib.util import find_spec
from pathlib import Path

_ORIGIN_FILE = "caveau-origin.json"
"""In a copy made by ``caveau setup``: the installer and the executable of the installation that was copied."""
_IMAGE_VARIABLE = "CAVEAU_IMAGE_PACKAGES"
"""Set by the Dockerfile to the value of its build argument ``PACKAGES``."""
_EXTRA_MARKER = re.compile(r"extra == ['\"]([\w.-]+)")


def declared_requirements(extra: str | None = None) -> list[str]:
    """Return the requirements of an extra, or the regular ones, with their version constraints but without markers."""
    requirements = []
    for line in requires("caveau") or ():
        marker = _EXTRA_MARKER.search(line)
        if (marker[1] if marker else None) == extra:
            requirements.append(line.partition(";")[0].strip())
    return requirements


def install_command(requirements: Sequence[str]) -> str:
    """Return a command line that installs ``requirements`` where this process imports its libraries from."""
    if (image_packages := os.environ.get(_IMAGE_VARIABLE)) is not None:
        # The image has no package manager, so it must be rebuilt, without losing the packages that were added before.
        packages = " ".join([*image_packages.split(), *requirements])
        return shlex.join(["docker", "build", "--build-arg", f"PACKAGES={packages}", "-t", "caveau", "."])
    origin_file = Path(sys.prefix, _ORIGIN_FILE)
    if origin_file.is_file():
        # The next setup replaces this copy, and would discard anything installed into it. The libraries therefore go
        # into the original installation, which the setup then copies again before it restarts the service.
        origin = json.loads(origin_file.read_text())
        setup = shlex.join(["sudo", origin["executable"], "setup"])
        return f"{shlex.join([*_as_owner(origin['installer'], origin['owned_by_root']), *requirements])} && {setup}"
    return shlex.join([*_as_owner(_installer(), _is_owned_by_root()), *requirements])


def record_origin(copy: Path, executable: Path) -> None:
    """Record in ``copy``, a virtual environment, how to add libraries to this installation, which it was made from."""
    origin = {"installer": _installer(), "owned_by_root": _is_owned_by_root(), "executable": str(executable)}
    (copy / _ORIGIN_FILE).write_text(json.dumps(origin))


def origin_executable(copy: Path) -> str:
    """Return the executable of the installation that ``copy`` was made from. Raises OSError and ValueError."""
    return str(json.loads((copy / _ORIGIN_FILE).read_text())["executable"])


def _installer() -> list[str]:
    """Return the command, without the requirements, of the tool that manages this Python environment."""
    prefix = Path(sys.prefix)
    if (prefix / "pipx_metadata.json").is_file():  # the prefix is $PIPX_HOME/venvs/NAME
        return ["env", f"PIPX_HOME={prefix.parents[1]}", "pipx", "inject", "--force", prefix.name]
    if find_spec("pip"):
        return [sys.executable, "-m", "pip", "install"]
    settings = prefix / "pyvenv.cfg"
    if settings.is_file() and re.search(r"(?m)^uv *=", settings.read_text()):
        return ["uv", "pip", "install", "--compile-bytecode", "--python", sys.executable]
    return ["pip", "--python", sys.executable, "install"]


def _is_owned_by_root() -> bool:
    """Return whether root owns the files of this installation."""
    return sys.platform != "win32" and Path(__file__).stat().st_uid == 0


def _as_owner(command: list[str], owned_by_root: bool) -> list[str]:
    """Prefix ``command`` with sudo if it changes root's files and this process does not run as root."""
    return ["sudo", *command] if owned_by_root and os.geteuid() != 0 else command
