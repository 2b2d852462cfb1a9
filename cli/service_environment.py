"""Gives a command the variables and credentials that systemd gives the system service, because its seal may need them.

systemd has no call that returns them, and keeps credentials only while a service runs. So a temporary unit with the
same directives saves what it receives, in a directory that is in memory.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from ..common.host.systemd import expand_unit_name
from . import terminal

_CONFIG_FILE = Path("/etc/caveau/caveau.hcl")
_RUNTIME_UNITS = Path("/run/systemd/system")
_DIRECTIVE = re.compile(r"\s*(Environment(File)?|(Load|Set)Credential(Encrypted)?|ImportCredential)\s*=")
_UNIT = """\
[Service]
Type=oneshot
TimeoutStartSec=90
{directives}
StandardOutput=file:{directory}/environment
StandardError=journal
ExecStart=-cp -RT ${{CREDENTIALS_DIRECTORY}} {directory}/credentials
ExecStart=env -0
"""
_SYSTEMD_VARIABLES = {"INVOCATION_ID", "JOURNAL_STREAM", "MEMORY_PRESSURE_WATCH", "MEMORY_PRESSURE_WRITE"}


@contextmanager
def service_variables(config_paths: Iterable[str | Path], *, user: str = "root") -> Iterator[dict[str, str]]:
    """Yield the service's variables, except those that this process has. ``user`` can read the credentials meanwhile.

    There are none unless the caller is root and ``config_paths`` has the service's configuration. If they cannot be
    loaded, the command continues after a warning, because its seal may not need them.
    """
    with ExitStack() as stack:
        variables = {}
        try:
            if _is_for_service(config_paths) and (directives := _directives()):
                directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="caveau-", dir="/run")))
                variables = _ask_systemd(directives, directory, user)
        except OSError as error:  # In a unit with ProtectSystem=strict, even root cannot write to /run.
            terminal.warn(f"The service's variables and credentials cannot be loaded: {error}")
        yield {name: value for name, value in variables.items() if name not in os.environ}


@contextmanager
def service_environment(config_paths: Iterable[str | Path]) -> Iterator[None]:
    """Add ``service_variables`` to this process. The block must create no client of this CLI, because the
    service's VAULT_TOKEN is for a transit seal's server."""
    with service_variables(config_paths) as variables:
        os.environ.update(variables)
        try:
            yield
        finally:
            for name in variables:
                os.environ.pop(name, None)


def _is_for_service(config_paths: Iterable[str | Path]) -> bool:
    if sys.platform != "linux" or os.geteuid() != 0 or not _RUNTIME_UNITS.is_dir():
        return False
    return any(Path(path).resolve() in (_CONFIG_FILE.resolve(), _CONFIG_FILE.parent.resolve()) for path in config_paths)


def _directives() -> list[str]:
    """Return the lines of the service's unit and its drop-ins that set variables or credentials."""
    text = expand_unit_name(_systemctl("cat", "caveau").stdout, "caveau")  # The temporary unit has another name.
    lines = [line for line in text.splitlines() if not line.lstrip().startswith(("#", ";"))]
    return [line for line in "\n".join(lines).replace("\\\n", " ").splitlines() if _DIRECTIVE.match(line)]


def _ask_systemd(directives: list[str], directory: Path, user: str) -> dict[str, str]:
    """Return the variables, and save the credentials in ``directory`` for ``user``. Raises OSError."""
    unit = _RUNTIME_UNITS / f"{directory.name}.service"
    try:
        unit.touch(0o600, exist_ok=False)
        unit.write_text(_UNIT.format(directives="\n".join(directives), directory=directory), errors="surrogateescape")
        has_failed = _systemctl("start", unit.name).returncode
    finally:
        _systemctl("reset-failed", unit.name)
        unit.unlink(missing_ok=True)
    if has_failed:
        raise OSError(f"see journalctl -u {unit.name}")
    pairs = (os.fsdecode(pair).partition("=") for pair in (directory / "environment").read_bytes().split(b"\0"))
    variables = {name: value for name, _, value in pairs if name and name not in _SYSTEMD_VARIABLES}
    for path in (*directory.rglob("*"), directory):
        shutil.chown(path, user)
    if original := variables.get("CREDENTIALS_DIRECTORY"):  # which other variables can name with %d
        return {name: value.replace(original, str(directory / "credentials")) for name, value in variables.items()}
    return variables


def _systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = ["systemctl", *arguments]
    return subprocess.run(command, capture_output=True, text=True, errors="surrogateescape", check=False)  # noqa: S603
