"""The previous releases, from this repository's history, to run next to the current commit."""

import configparser
import contextlib
import io
import runpy
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from pathlib import Path

import pytest

RELEASES = {
    "8a6bddb": "8a6bddba2781e0d173bdffc13df3200f5bacff92",
    "c20ecf6a": "c20ecf6a9c4723050da93fee95687e098be21d19",
    "39766766": "397667661bbadcdac52e4ca641c4ef9f6f7ba2d6",
    "39768ac1": "39768ac19da12ee1fb396dada8088e56801496e4",
    "a2eddce7": "a2eddce7b209f8fa7945a74a077eccfefba439bb",
    "2f141d94": "2f141d94607503d6a57241370834d56406edcb18",
    "57e5862c": "57e5862cee1e5a216ed8041277271af1ba585ee0",
    "0a7b2df2": "0a7b2df20debb0ef23739877763eac904931c621",
    "13218764": "132187646a58e0ed49c003aba4f166205a5d562f",
    "6c2fd7e3": "6c2fd7e309ad17b586c26078cb505e72488e8a13",
    "09e13a80": "09e13a80832f7b69055d0f12be240621f1b328ba",
    "981a1fbcb": "981a1fbcb415638f7e01e1ba7a47b7e1977fa85f",
}
"""The commits of all releases, oldest first. Add each new release here."""
OLDEST, *_, NEWEST = RELEASES
V0_2, V0_3, V0_4, V0_5, V0_6, V0_7 = "39766766", "39768ac1", "a2eddce7", "2f141d94", "57e5862c", "0a7b2df2"
V0_8, V0_9, V0_10 = "13218764", "6c2fd7e3", "09e13a80"
_CACHE = Path(__file__).parents[2] / ".pytest_cache" / "releases"


def parameter(release: str):
    """Return ``release`` as a test parameter. CI compares only with the oldest and the newest release."""
    return pytest.param(release, marks=() if release in (OLDEST, NEWEST) else pytest.mark.long, id=release)


def installed(release: str) -> Path:
    """Return a directory with a release, which all test processes share so that it is compiled only once."""
    folder = _CACHE / RELEASES[release]
    if not folder.exists():
        _CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=_CACHE) as scratch:
            unpack(Path(scratch, release), release)
            with contextlib.suppress(OSError):  # Another process was faster.
                Path(scratch, release).rename(folder)
    return folder


def command(release: str = OLDEST) -> list[str]:
    """Return the command that runs the shared copy of a release."""
    return _command(installed(release))


def unpack(folder: Path, release: str = OLDEST) -> list[str]:
    """Unpack a release into ``folder``, and return the command that runs it. Skips the test if the history lacks it."""
    commit = RELEASES[release]
    result = subprocess.run(
        ["git", "archive", "--prefix=caveau/", commit], cwd=Path(__file__).parents[2], capture_output=True, check=False
    )
    if result.returncode:
        pytest.skip(f"this clone lacks the released version: {result.stderr.decode().strip()}")
    with tarfile.open(fileobj=io.BytesIO(result.stdout)) as tar:
        tar.extractall(folder)
    _install(folder, commit)
    return _command(folder)


def _command(folder: Path) -> list[str]:
    # Without -P, a clone named caveau in the working directory would run instead of the release.
    return [*python(folder), "-P", "-m", "caveau"]


def python(folder: Path) -> list[str]:
    """Return the command for a Python interpreter that imports the release in ``folder``."""
    return ["/usr/bin/env", f"PYTHONPATH={folder}", sys.executable]


def release_number(folder: Path) -> str:
    """Return the number of the release in ``folder``, such as 0.2.0."""
    return runpy.run_path(str(folder / "caveau" / "version.py"))["RELEASE"]


def _install(folder: Path, commit: str) -> None:
    """Write the release's package metadata as pip would, so that it does not load the current version's plugins."""
    package = folder / "caveau"
    number = release_number(folder)
    dist_info = folder / f"caveau-{number}.dist-info"
    dist_info.mkdir()
    (dist_info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: caveau\nVersion: {number}+g{commit[:8]}\n")
    entry_points = configparser.ConfigParser(delimiters=["="])
    entry_points.read_dict(tomllib.loads((package / "pyproject.toml").read_text())["project"]["entry-points"])
    with (dist_info / "entry_points.txt").open("w") as file:
        entry_points.write(file)
