"""Installs Caveau where the system service can use it: outside home directories, and writable only by root.

An installation in such a location is used in place. Any other is copied, with the libraries that Caveau and its plugins
need. Each copy has its own directory, so that a running server keeps its modules until it restarts.
"""

import hashlib
import importlib.metadata
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import venv
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from .. import __version__
from ..cli import terminal
from ..cli.errors import CommandError
from ..common.host.files import replace_durably
from ..common.host.install_command import origin_executable, record_origin
from ..common.host.paths import exists, is_directory, is_file
from . import checksums, launcher

LINK_PATH = Path("/usr/local/bin/caveau")
COPIES_DIRECTORY = Path("/usr/local/lib/caveau")
# from the service, by its settings
_SANDBOXED_DIRECTORIES = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")  # noqa: S108
_PACKAGE = Path(__file__).resolve().parents[1]
_COPY_NAME = re.compile(r"[0-9a-f]{12}(\.new)?|damaged-\w{8}")
_REQUIREMENT = re.compile(r"([\w.-]+)\s*(?:\[(.*?)\])?")


def check() -> None:
    """Raise CommandError if the service could use neither this installation nor a copy of it."""
    python = Path(sys.base_prefix).resolve()
    if is_hidden(python):
        raise CommandError(
            f"The service cannot read the Python installation in {python}, because of its sandbox or the directory's "
            "permissions. Install Caveau again in a new virtual environment, with a Python that is in /usr or /opt and "
            'that all users can read. "sudo scripts/install-python" installs one: see docs/installation.md.'
        )


def install() -> bool:
    """Point the ``caveau`` symlink at this installation, or at a copy if necessary. Return whether it changed.

    Raises CommandError if another binary is in the way, and OSError if a file operation fails.
    """
    if exists(LINK_PATH) and not LINK_PATH.is_symlink() and executable_path() != LINK_PATH:
        raise CommandError(
            f"{LINK_PATH} already exists and does not belong to this installation: move or remove it first"
        )
    target, is_copied = executable_path(), False
    if is_usable():
        _warn_if_damaged_copy()
    else:
        files = dict(_files_to_copy())
        directory = _copy_directory(files)
        target, is_copied = directory / "bin" / "caveau", not checksums.is_intact(directory)
        if is_copied:
            if exists(directory):
                print(f"\nThe copy of Caveau in {directory} is damaged. Replacing it ...", flush=True)
            _copy_installation(files, directory)
    if target == LINK_PATH or (LINK_PATH.is_symlink() and LINK_PATH.readlink() == target):
        return is_copied
    new_link = LINK_PATH.with_name(".caveau.new")
    new_link.unlink(missing_ok=True)
    new_link.symlink_to(target)
    replace_durably(new_link, LINK_PATH)
    return True


def _warn_if_damaged_copy() -> None:
    """A setup that runs from the copy has no source for a new one."""
    copy = Path(sys.prefix)
    if _is_copy(copy) and not checksums.is_intact(copy):
        try:
            origin = origin_executable(copy)
        except OSError, ValueError, KeyError:
            origin = "~/caveau-venv/bin/caveau"
        terminal.warn(f"The copy of Caveau in {copy} is damaged. To replace it, run: sudo {origin} setup")


def is_current() -> bool:
    """Return whether ``install`` would change nothing, unless it finds damage."""
    target = executable_path() if is_usable() else _copy_directory(dict(_files_to_copy())) / "bin" / "caveau"
    return LINK_PATH.resolve() == target.resolve()


def is_usable() -> bool:
    """Return whether the service can use this installation in place, without a copy."""
    locations = Path(sys.prefix).resolve(), _PACKAGE
    if Path(sys.prefix) not in _PACKAGE.parents and _PACKAGE.parent != Path(sysconfig.get_path("purelib")).resolve():
        return False  # a checkout, whose files change under a running server
    return not any(is_hidden(location) or _is_writable_by_others(location) for location in locations)


def remove_old_copies() -> None:
    """Delete the copies that are no longer used."""
    used = LINK_PATH.resolve()
    for directory in _copies():
        if directory not in used.parents:
            shutil.rmtree(directory)


def remove() -> None:
    """Delete all copies, and the link to one."""
    if any(map(_is_copy, LINK_PATH.resolve().parents)):
        LINK_PATH.unlink()
    for directory in _copies():
        shutil.rmtree(directory, ignore_errors=True)
    with suppress(OSError):
        COPIES_DIRECTORY.rmdir()


def _copies() -> list[Path]:
    return [*filter(_is_copy, COPIES_DIRECTORY.glob("*"))]


def _is_copy(path: Path) -> bool:
    """The owner may keep plugins or a virtual environment in the same directory."""
    return path.parent == COPIES_DIRECTORY and bool(_COPY_NAME.fullmatch(path.name))


def executable_path() -> Path:
    """Return the path of this installation's ``caveau`` executable."""
    return Path(sysconfig.get_path("scripts"), "caveau")


def is_hidden(path: Path) -> bool:
    """Return whether the service cannot read ``path``, because of its sandbox or of restrictive permissions."""
    return is_sandboxed(path) or any(~directory.stat().st_mode & 0o005 for directory in (path, *path.parents))


def is_sandboxed(path: Path) -> bool:
    """Return whether the service's sandbox hides ``path``, or replaces it with a temporary directory."""
    return any(map(path.is_relative_to, _SANDBOXED_DIRECTORIES))


def _is_writable_by_others(path: Path) -> bool:
    """Return whether ``path`` or one of its parents is owned by a user other than root, or is world-writable."""
    return any(status.st_uid or status.st_mode & 0o002 for status in map(os.stat, (path, *path.parents)))


def _copy_directory(files: dict[Path, Path]) -> Path:
    """The directory is named after a fingerprint of the files, so that an identical copy is reused."""
    state = [(str(name), source.stat().st_size, source.stat().st_mtime_ns) for name, source in sorted(files.items())]
    return COPIES_DIRECTORY / hashlib.sha256(repr([sys.version, __version__, state]).encode()).hexdigest()[:12]


def _copy_installation(files: dict[Path, Path], destination: Path) -> None:
    """Copy this installation to a root-owned virtual environment, which replaces any at ``destination``."""
    staging = destination.with_name(f"{destination.name}.new")
    shutil.rmtree(staging, ignore_errors=True)
    venv.create(staging, symlinks=True)
    library = staging / "lib" / f"python{sys.version_info[0]}.{sys.version_info[1]}" / "site-packages"
    for name, source in files.items():
        (library / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, library / name)
        compiled = Path("__pycache__", f"{source.stem}.{sys.implementation.cache_tag}.pyc")
        # compiling all takes minutes on a Raspberry Pi
        if source.suffix == ".py" and exists(source.parent / compiled):
            (library / name.parent / compiled.parent).mkdir(exist_ok=True)
            shutil.copy2(source.parent / compiled, library / name.parent / compiled)
    _update_version(library)
    record_origin(staging, executable_path())
    subprocess.run([sys.executable, "-m", "compileall", "-q", "-j0", library], check=False)  # noqa: S603  # ours
    for entry in staging.rglob("*"):
        if not entry.is_symlink():
            entry.chmod(0o755 if is_directory(entry) else 0o644)
            os.chown(entry, 0, 0)
    launcher.write(staging, destination, origin=executable_path())
    checksums.record(staging)
    os.sync()  # much faster than syncing thousands of files one by one
    if exists(destination):  # ``remove_old_copies`` deletes it
        destination.rename(tempfile.mkdtemp(prefix="damaged-", dir=COPIES_DIRECTORY))
    replace_durably(staging, destination)


def _update_version(library: Path) -> None:
    """Write the current version into the copy's metadata, which in a checkout dates from the time of installation."""
    for metadata in library.glob("caveau-*.dist-info/METADATA"):
        metadata.write_text(re.sub(r"(?m)^Version: .*", f"Version: {__version__}", metadata.read_text(), count=1))


def _files_to_copy() -> Iterator[tuple[Path, Path]]:
    """Yield each file to copy, as its path relative to ``site-packages`` and its current location."""
    for file in _package_files(_PACKAGE):
        yield Path("caveau") / file.relative_to(_PACKAGE), file
    for distribution in _distributions():
        is_caveau = distribution.name == "caveau"  # Each access parses the metadata again.
        for name in distribution.files or ():
            is_package_file = is_caveau and ".dist-info" not in name.parts[0]
            source = Path(str(distribution.locate_file(name)))
            if not is_package_file and ".." not in name.parts and is_file(source):
                yield Path(name), source


def _package_files(directory: Path) -> Iterator[Path]:
    """Yield the files of the ``caveau`` package, skipping the top-level files and directories of a checkout."""
    for entry in directory.iterdir():
        if is_directory(entry) and (exists(entry / "__init__.py") or directory != _PACKAGE or entry.name == "systemd"):
            if entry.name != "__pycache__":
                yield from _package_files(entry)
        elif is_file(entry) and (directory != _PACKAGE or entry.suffix == ".py" or entry.name == "py.typed"):
            yield entry


def _distributions() -> Iterator[importlib.metadata.Distribution]:
    """Yield the distributions of Caveau and its plugins, with all their installed dependencies.

    Caveau's extras are included if they are installed, except for the benchmarks, which need a clone.
    """
    paths = list(dict.fromkeys((sysconfig.get_path("purelib"), sysconfig.get_path("platlib"))))
    installed = {
        _normalize_name(distribution.name): distribution
        for distribution in importlib.metadata.distributions(path=paths)
    }
    plugins = {
        name
        for name, distribution in installed.items()
        for p in distribution.entry_points
        if p.group.startswith("caveau.")
    }
    extras = set(installed["caveau"].metadata.get_all("Provides-Extra") or ()) - {"benchmarks"}
    pending = [(name, extras if name == "caveau" else set()) for name in plugins]
    seen: dict[str, set[str]] = {}
    while pending:
        name, extras = pending.pop()
        if name not in installed or (extras <= seen.get(name, set()) and name in seen):
            continue
        if name not in seen:
            yield installed[name]
        seen[name] = seen.get(name, set()) | extras
        for requirement in installed[name].requires or ():
            match = _REQUIREMENT.match(requirement)
            marker = re.search(r"extra == .([\w.-]+)", requirement)
            if match and (not marker or marker[1] in extras):
                pending.append((_normalize_name(match[1]), set(re.findall(r"[\w.-]+", match[2] or ""))))


def _normalize_name(name: str) -> str:
    """Normalize a distribution name (PEP 503)."""
    return re.sub(r"[-_.]+", "-", name).lower()
