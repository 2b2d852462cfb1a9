"""Completes commands and flags for a shell in which ``complete -C caveau caveau`` was run.

The shell then calls ``caveau`` with the line in ``COMP_LINE`` and the position of the cursor in ``COMP_POINT``.
``caveau -autocomplete-install`` adds that command to the files with which shells start.
"""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from pathlib import Path

from .command import Command, find
from .help import declared
from .tree import ROOT


def completions(line: str, cursor: int) -> list[str]:
    """What the word before the cursor can be. Nothing for arguments, for which the shell may offer files."""
    *words, begun = line[:cursor].split(" ")
    node, _, rest = find(ROOT, [word for word in words[1:] if word])
    if begun.startswith("-"):
        found = [f"-{flag.name}" for flag in declared(node) if not flag.hidden] if isinstance(node, Command) else []
    else:
        found = [] if rest else [child.name for child in node.children]
    return sorted(name for name in found if name.startswith(begun))


_FISH = """function __complete_{name}
    set -lx COMP_LINE (commandline -cp)
    set -lx COMP_POINT (string length (commandline -cp))
    {program}
end
complete -f -c {name} -a "(__complete_{name})"
"""


def install(*, remove: bool = False) -> list[Path]:
    """Let the user's shells complete this program's commands, or no longer. Returns the files that were changed.

    Raises OSError.
    """
    home = Path.home()
    called = Path(sys.argv[0])
    program, name = shlex.quote(shutil.which(sys.argv[0]) or str(called.absolute())), called.name
    command = f"complete -o default -C {program} {name}"
    changed = []
    for file, lines in (
        (_bash_file(home), [command]),
        (home / ".zshrc", ["autoload -U +X bashcompinit && bashcompinit", command]),
    ):
        used = file.exists() or os.environ.get("SHELL", "").endswith(("/bash", "/zsh")[file.name == ".zshrc"])
        if used and _change(file, lines, remove=remove):
            changed.append(file)
    fish = home / ".config" / "fish"
    if fish.is_dir():
        file, text = fish / "completions" / f"{name}.fish", _FISH.format(name=name, program=program)
        if remove and file.exists():
            file.unlink()
            changed.append(file)
        elif not remove and not (file.exists() and file.read_text() == text):
            file.parent.mkdir(exist_ok=True)
            file.write_text(text)
            changed.append(file)
    return changed


def _bash_file(home: Path) -> Path:
    """The file with which the user's bash starts."""
    names = (".bashrc", ".bash_profile", ".bash_login", ".profile")
    return next((home / name for name in names if (home / name).exists()), home / ".bashrc")


def _change(file: Path, lines: list[str], *, remove: bool) -> bool:
    """Add what is missing of ``lines`` to ``file``, or remove the last of them. Returns whether anything changed."""
    raw = file.read_text(errors="surrogateescape")
    present = raw.splitlines()
    if remove:
        if lines[-1] not in present:
            return False
        text = "".join(line for line in raw.splitlines(keepends=True) if line.rstrip("\r\n") != lines[-1])
    else:
        missing = [line for line in lines if line not in present]
        if not missing:
            return False
        text = raw + "\n" * bool(raw and not raw.endswith("\n")) + "".join(f"{line}\n" for line in missing)
    file.write_text(text, errors="surrogateescape")
    return True
