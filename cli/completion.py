"""Shell completion of commands and flags, for use with ``complete -C caveau caveau``.

The shell calls ``caveau`` with the line in ``COMP_LINE`` and the cursor position in ``COMP_POINT``. ``caveau
-autocomplete-install`` adds the ``complete`` command to the shell startup files.
"""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from pathlib import Path

from .command import Command, find_command
from .help import accepted_flags
from .tree import ROOT


def completions(line: str, cursor: int) -> list[str]:
    """Return the commands or flags that complete the word before the cursor.

    Positional arguments have no completions, so that the shell can offer file names.
    """
    *words, prefix = line[:cursor].split(" ")
    node, _, rest = find_command(ROOT, [word for word in words[1:] if word])
    if prefix.startswith("-"):
        candidates = (
            [f"-{flag.name}" for flag in accepted_flags(node) if not flag.hidden] if isinstance(node, Command) else []
        )
    else:
        candidates = [] if rest else [child.name for child in node.children]
    return sorted(name for name in candidates if name.startswith(prefix))


_FISH_SCRIPT = """function __complete_{name}
    set -lx COMP_LINE (commandline -cp)
    set -lx COMP_POINT (string length (commandline -cp))
    {program}
end
complete -f -c {name} -a "(__complete_{name})"
"""


def install(*, remove: bool = False) -> list[Path]:
    """Install completion for bash, zsh and fish, or uninstall it with ``remove``. Returns the changed files.

    Raises OSError if a file cannot be read or written.
    """
    home = Path.home()
    invoked_as = Path(sys.argv[0])
    executable, name = shlex.quote(shutil.which(sys.argv[0]) or str(invoked_as.absolute())), invoked_as.name
    command = f"complete -o default -C {executable} {name}"
    changed = []
    for file, lines in (
        (_bash_startup_file(home), [command]),
        (home / ".zshrc", ["autoload -U +X bashcompinit && bashcompinit", command]),
    ):
        is_used = file.exists() or os.environ.get("SHELL", "").endswith(("/bash", "/zsh")[file.name == ".zshrc"])
        if is_used and _edit_startup_file(file, lines, remove=remove):
            changed.append(file)
    fish = home / ".config" / "fish"
    if fish.is_dir():
        file, text = fish / "completions" / f"{name}.fish", _FISH_SCRIPT.format(name=name, program=executable)
        if remove and file.exists():
            file.unlink()
            changed.append(file)
        elif not remove and not (file.exists() and file.read_text() == text):
            file.parent.mkdir(exist_ok=True)
            file.write_text(text)
            changed.append(file)
    return changed


def _bash_startup_file(home: Path) -> Path:
    """Return the first bash startup file that exists, or ``~/.bashrc`` if none does."""
    names = (".bashrc", ".bash_profile", ".bash_login", ".profile")
    return next((home / name for name in names if (home / name).exists()), home / ".bashrc")


def _edit_startup_file(file: Path, lines: list[str], *, remove: bool) -> bool:
    """Append the missing ``lines`` to ``file`` or, with ``remove``, delete the last one. Return whether it changed."""
    raw = file.read_text(errors="surrogateescape")
    existing = raw.splitlines()
    if remove:
        if lines[-1] not in existing:
            return False
        text = "".join(line for line in raw.splitlines(keepends=True) if line.rstrip("\r\n") != lines[-1])
    else:
        missing = [line for line in lines if line not in existing]
        if not missing:
            return False
        text = raw + "\n" * bool(raw and not raw.endswith("\n")) + "".join(f"{line}\n" for line in missing)
    file.write_text(text, errors="surrogateescape")
    return True
