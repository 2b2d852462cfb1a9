"""``link-vault``: create a ``vault`` executable for tools and test suites that run Vault by name."""

from __future__ import annotations

import os
import shutil
import sys
import sysconfig
from pathlib import Path

from .. import terminal
from ..command import Arity, Command
from ..errors import CommandError
from ..invocation import Invocation


def link_vault(run: Invocation) -> int:
    """Run ``link-vault``: create a symbolic link named ``vault`` to this executable. Nothing is ever replaced."""
    executable = _own_executable()
    link = Path(run.args[0] if run.args else executable.parent).expanduser().absolute() / "vault"
    previous = shutil.which("vault")
    try:
        link.parent.mkdir(parents=True, exist_ok=True)
        if not _is_same_file(link, executable):
            link.symlink_to(executable)  # fails if the name exists, even as a dangling link
    except OSError as error:
        if os.path.lexists(link):
            raise CommandError(f"{link} already exists. Remove it, or specify another directory.", 1) from None
        raise CommandError(f"{link} cannot be created: {error.strerror}. Specify another directory.", 1) from None
    current = shutil.which("vault")
    if current is None:
        terminal.warn(f"Add {link.parent} to the PATH, so that other programs find the link.")
    elif not _is_same_file(current, executable):
        terminal.warn(f"The command vault still runs {current}. Put {link.parent} first on the PATH.")
    elif previous is not None and not _is_same_file(previous, executable):
        terminal.warn(f"The command vault now runs Caveau instead of {previous}, which comes later on the PATH.")
    return run.echo(f"Success! {link} runs Caveau.")


def _own_executable() -> Path:
    """Return the path of the ``caveau`` executable, also under ``python -m caveau``. Raises CommandError if there is
    none.
    """
    for candidate in (Path(sys.argv[0]), Path(sysconfig.get_path("scripts"), "caveau")):
        if candidate.name == "caveau" and candidate.is_file():
            return candidate.absolute()
    raise CommandError("The caveau executable was not found. Install Caveau, and run: caveau link-vault", 1)


def _is_same_file(path: str | Path, executable: Path) -> bool:
    return os.path.exists(path) and os.path.samefile(path, executable)


LINK_VAULT = Command(
    "link-vault", link_vault,
    "Creates a symbolic link named vault that runs Caveau, for test suites and scripts that call the vault "
    "executable. By default, the link is created next to the caveau executable. An existing file is never "
    "replaced.\n\n"
    "    $ caveau link-vault\n"
    "    $ caveau link-vault ~/.local/bin",
    usage="[DIRECTORY]", arity=Arity(0, 1), http=False,
)  # fmt: skip
