"""Puts the program where the service can use it: it cannot see home directories, and only root may change it.

An installation in such a place is used as it is. Any other is copied, as it is then: the libraries that Caveau needs,
and plugins with theirs. Each copy has its own folder, so that a running server keeps its modules until its restart.
"""

from __future__ import annotations

import hashlib
import importlib.metadata
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import venv
from collections.abc import Iterator
from pathlib import Path

from ... import __version__
from ..errors import CommandError

LINK = Path("/usr/local/bin/caveau")
COPIES = Path("/usr/local/lib/caveau")
_HIDDEN = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")  # noqa: S108  # from the service, by its settings
_PACKAGE = Path(__file__).resolve().parents[2]
_REQUIREMENT = re.compile(r"([\w.-]+)\s*(?:\[(.*?)\])?")
_START = "#!{python}\nimport sys\n\nfrom caveau.cli.main import main\n\nsys.exit(main())\n"


def check() -> None:
    """Raise CommandError if the service could use neither this installation nor a copy of it."""
    python = Path(sys.base_prefix).resolve()
    if _hidden(python):
        raise CommandError(
            f"The service cannot use the Python in {python}, because that folder is hidden from it. "
            "Install Caveau again with the Python of the system, in a new folder: /usr/bin/python3 -m venv FOLDER"
        )


def install() -> bool:
    """Let ``LINK`` start this version of the program. Returns whether it was another one before. Raises CommandError
    and OSError."""
    if LINK.exists() and not LINK.is_symlink() and script() != LINK:
        raise CommandError(f"{LINK} is another program: move it away first")
    target = script() if is_usable() else _copy()
    if target == LINK or (LINK.is_symlink() and LINK.readlink() == target):
        return False
    fresh = LINK.with_name(".caveau.new")
    fresh.unlink(missing_ok=True)
    fresh.symlink_to(target)
    fresh.replace(LINK)
    return True


def is_usable() -> bool:
    """Whether the service can use this installation where it is."""
    places = Path(sys.prefix).resolve(), _PACKAGE
    if Path(sys.prefix) not in _PACKAGE.parents and _PACKAGE.parent != Path(sysconfig.get_path("purelib")).resolve():
        return False  # a checkout, whose files change under a running server
    return not any(_hidden(place) or _open(place) for place in places)


def remove_old() -> None:
    """Delete the copies that are no longer used."""
    used = LINK.resolve()
    for folder in COPIES.glob("*"):
        if folder not in used.parents:
            shutil.rmtree(folder)


def remove() -> None:
    """Delete all copies, and the link to one."""
    if COPIES in LINK.resolve().parents:
        LINK.unlink()
    shutil.rmtree(COPIES, ignore_errors=True)


def script() -> Path:
    """The program of this installation."""
    return Path(sysconfig.get_path("scripts"), "caveau")


def _hidden(place: Path) -> bool:
    """Whether the service cannot read ``place``, also because root has created it with a strict umask."""
    folders = place, *place.parents
    return any(Path(each) in folders for each in _HIDDEN) or any(~each.stat().st_mode & 0o005 for each in folders)


def _open(place: Path) -> bool:
    """Whether anybody but root could change ``place``."""
    return any(found.st_uid or found.st_mode & 0o002 for found in map(os.stat, (place, *place.parents)))


def _copy() -> Path:
    """Copy this installation. Returns the program."""
    files = dict(_files())
    state = [(str(name), at.stat().st_size, at.stat().st_mtime_ns) for name, at in sorted(files.items())]
    place = COPIES / hashlib.sha256(repr([sys.version, __version__, state]).encode()).hexdigest()[:12]
    if not place.exists():
        fresh = place.with_name(f"{place.name}.new")
        shutil.rmtree(fresh, ignore_errors=True)
        venv.create(fresh, symlinks=True)
        library = fresh / "lib" / f"python{sys.version_info[0]}.{sys.version_info[1]}" / "site-packages"
        for name, at in files.items():
            (library / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(at, library / name)
            compiled = Path("__pycache__", f"{at.stem}.{sys.implementation.cache_tag}.pyc")
            if at.suffix == ".py" and (at.parent / compiled).exists():  # compiling all takes minutes on a Raspberry Pi
                (library / name.parent / compiled.parent).mkdir(exist_ok=True)
                shutil.copy2(at.parent / compiled, library / name.parent / compiled)
        _tell_version(library)
        subprocess.run([sys.executable, "-m", "compileall", "-q", "-j0", library], check=False)  # noqa: S603  # ours
        for each in fresh.rglob("*"):
            if not each.is_symlink():
                each.chmod(0o755 if each.is_dir() else 0o644)
                os.chown(each, 0, 0)
        start = fresh / "bin" / "caveau"
        start.write_text(_START.format(python=place / "bin" / "python"))
        start.chmod(0o755)
        fresh.rename(place)
    return place / "bin" / "caveau"


def _tell_version(library: Path) -> None:
    """A copied checkout is no checkout any more, and its metadata is from when it was installed."""
    for metadata in library.glob("caveau-*.dist-info/METADATA"):
        metadata.write_text(re.sub(r"(?m)^Version: .*", f"Version: {__version__}", metadata.read_text(), count=1))


def _files() -> Iterator[tuple[Path, Path]]:
    """What to copy: names below ``site-packages``, and where the files are now."""
    for file in _package(_PACKAGE):
        yield Path("caveau") / file.relative_to(_PACKAGE), file
    for distribution in _distributions():
        for name in distribution.files or ():
            own = distribution.name == "caveau" and ".dist-info" not in name.parts[0]
            at = Path(str(distribution.locate_file(name)))
            if not own and ".." not in name.parts and at.is_file():
                yield Path(name), at


def _package(folder: Path) -> Iterator[Path]:
    """The files of the package. In a checkout, folders beside it have others."""
    for each in folder.iterdir():
        if each.is_dir() and ((each / "__init__.py").exists() or folder != _PACKAGE or each.name == "systemd"):
            if each.name != "__pycache__":
                yield from _package(each)
        elif each.is_file() and (folder != _PACKAGE or each.suffix == ".py" or each.name == "py.typed"):
            yield each


def _distributions() -> Iterator[importlib.metadata.Distribution]:
    """Caveau and its plugins, with what they need. Caveau's extras are included where they are installed, but for those
    that no server uses."""
    paths = list(dict.fromkeys((sysconfig.get_path("purelib"), sysconfig.get_path("platlib"))))
    installed = {_normal(each.name): each for each in importlib.metadata.distributions(path=paths)}
    plugins = {name for name, each in installed.items() for p in each.entry_points if p.group.startswith("caveau.")}
    extras = set(installed["caveau"].metadata.get_all("Provides-Extra") or ()) - {"lab", "benchmarks"}
    wanted = [(name, extras if name == "caveau" else set()) for name in plugins]
    seen: dict[str, set[str]] = {}
    while wanted:
        name, extras = wanted.pop()
        if name not in installed or (extras <= seen.get(name, set()) and name in seen):
            continue
        if name not in seen:
            yield installed[name]
        seen[name] = seen.get(name, set()) | extras
        for requirement in installed[name].requires or ():
            found = _REQUIREMENT.match(requirement)
            marker = re.search(r"extra == .([\w.-]+)", requirement)
            if found and (not marker or marker[1] in extras):
                wanted.append((_normal(found[1]), set(re.findall(r"[\w.-]+", found[2] or ""))))


def _normal(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()
