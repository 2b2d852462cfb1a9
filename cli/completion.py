"""Shell completion of commands, flags, paths and names, for use with ``complete -C caveau caveau``.

The shell calls ``caveau`` with the line in ``COMP_LINE`` and the cursor position in ``COMP_POINT``. ``caveau
-autocomplete-install`` adds the ``complete`` command to the shell startup files.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from .command import Command, available_children, find_command
from .flags import Flags, UsageError, parse
from .help import accepted_flags
from .tree import ROOT

if TYPE_CHECKING:
    from .server_names import Kind

_ARGUMENT_KINDS: dict[str, dict[str, Kind]] = {
    "kv": {"KEY": "kv-path", "PATH": "kv-path", "SOURCE": "kv-path", "DESTINATION": "kv-path"},
    **{name: {"PATH": "kv-path"} for name in ("who-can", "grant", "sync")},
    "policy": {"NAME": "policy"},
    "user": {"NAME": "user"},
    "group": {"NAME": "group", "USER": "user"},
    "machine": {"NAME": "machine"},
    "app": {"NAME": "app"},
    **{name: {"PATH": "api-path"} for name in ("read", "write", "patch", "delete", "list", "scan")},
}
"""For each top-level command, what the placeholders in its usage lines stand for."""
_FLAG_KINDS: dict[str, Kind] = {
    "policy": "policy", "user": "user", "group": "group", "secret": "kv-path", "read": "kv-path",
}  # fmt: skip

_WORD = re.compile(r"""(?:[^\s\\'"]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")*(?:(?P<open_quote>['"]).*)?""", re.DOTALL)
_SPECIAL_UNQUOTED = re.compile(r"[^\w/.,+%-]")
_SPECIAL_IN_QUOTES = re.compile(r"""['"$`\\!]""")


def print_completions() -> None:
    """Respond to a shell's request for completions."""
    words = completions(os.environ["COMP_LINE"], int(os.environ["COMP_POINT"]), *sys.argv[2:3])
    if "COMP_CWORD" in os.environ:  # Only zsh exports this. It splits the output even at quoted spaces.
        words = [encoded for word in words if " " not in (encoded := word.replace("\\ ", r"$'\x20'"))]
    print(*words, sep="\n")


def completions(line: str, cursor: int, replaced: str | None = None) -> list[str]:
    """Return the completions of the word before the cursor, quoted for the shell. Without any, it offers file names.

    ``replaced`` is the end of that word if the shell replaces only a part, as bash does after ``=``, ``:`` or a quote.
    """
    line = line[:cursor]
    typed = next(word for word in _WORD.finditer(line) if word.end() == len(line))
    quote = typed["open_quote"] or ""
    try:
        words, prefix = shlex.split(line[: typed.start()]), "".join(shlex.split(typed[0] + quote))
        names = _candidates(words[1:], prefix)
    except (ValueError, UsageError):
        return []
    # Other users choose the names of secrets, and the shell inserts a completion into the command line as it is.
    # Bash joins a line that ends in a backslash, even an escaped one, with the next line. It keeps the line break, so
    # the next name would run as a command.
    names = [name for name in sorted(set(names)) if name.isprintable() and not name.endswith("\\")]
    endings = [name.removeprefix(prefix) for name in names if name.startswith(prefix)]
    start = typed[0] if replaced is None else replaced
    if quote:
        return [start + ending for ending in endings if not _SPECIAL_IN_QUOTES.search(prefix + ending)]
    return [start + _SPECIAL_UNQUOTED.sub(r"\\\g<0>", ending) for ending in endings]


def _candidates(words: list[str], prefix: str) -> list[str]:
    """Return what can follow ``words``. Raises UsageError if they have invalid flags."""
    node, command, rest = find_command(ROOT, words)
    if isinstance(node, Command) and prefix.startswith("-") and "=" not in prefix:
        return [f"-{flag.name}" for flag in accepted_flags(node) if not flag.hidden]
    if node.children or not isinstance(node, Command):
        return [] if rest else [child.name for child in available_children(node)]
    accepted = accepted_flags(node)
    flags, arguments = parse(accepted, [*rest, prefix], mixed=node.mixes_flags)
    is_kv = command[0] == "kv" and any(flag.name == "mount" for flag in accepted)
    start = mount = ""
    if _is_argument(node, rest, len(arguments)):
        kind = _argument_kind(node, command, len(arguments))
        mount = flags.get_string("mount") if is_kv else ""
    else:  # The word is a flag's value, as in "-policy=a" or "-policy a".
        start = prefix[: prefix.index("=") + 1] if prefix.startswith("-") else ""
        flag_name = (start or rest[-1]).strip("-=")
        kind = "kv-mount" if flag_name == "mount" and is_kv else _FLAG_KINDS.get(flag_name)
    if kind is None or not (node.http or command[0] == "sync"):
        return []
    from .server_names import matching_names  # Commands and flags are completed without loading the HTTP client.

    names = matching_names(kind, prefix.removeprefix(start), flags, mount, _machine_of(command, flags))
    return [start + name for name in names if not name.startswith("-")]  # Such a name would be parsed as a flag.


def _is_argument(node: Command, earlier: list[str], argument_count: int) -> bool:
    """Return whether the word after ``earlier`` is the last of ``argument_count`` arguments, and no flag's value."""
    try:
        return len(parse(accepted_flags(node), earlier, mixed=node.mixes_flags)[1]) < argument_count
    except UsageError:  # The last flag lacks its value.
        return False


def _argument_kind(node: Command, command: list[str], position: int) -> Kind | None:
    """Return what the argument at ``position`` names. The first has the position 1."""
    placeholders = re.findall(r"[A-Z]+", node.usage)
    if "..." in node.usage:
        position = min(position, len(placeholders))
    placeholder = dict(enumerate(placeholders, 1)).get(position, "")
    is_new_name = placeholder == "NAME" and node.name == "add"
    return None if is_new_name else _ARGUMENT_KINDS.get(command[0], {}).get(placeholder)


def _machine_of(command: list[str], flags: Flags) -> str | None:
    """Return the machine as which the command logs in, "" for the default one, or None if it uses the user's token."""
    if flags.get_string("machine"):
        return flags.get_string("machine")
    return "" if command[0] == "sync" or (command == ["exec"] and not flags.is_set("machine")) else None


_FISH_SCRIPT = """function __complete_{name}
    set -lx COMP_LINE (commandline -cp)
    set -lx COMP_POINT (string length (commandline -cp))
    {program} | string unescape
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
        if file.exists() and f"function __complete_{name}\n" not in file.read_text(errors="replace"):
            sys.stderr.write(f"{file} has other completions, and was left alone.\n")
        elif remove and file.exists():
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
