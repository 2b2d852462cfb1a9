"""Builds the unchanged Dockerfile on a Docker daemon that has no network, and without a registry.

Debian 13 with conda-forge's Python in /usr/local stands in for ``python:3.14-slim``. That Python has its own copies of
libraries such as OpenSSL. The release workflow tests the image that is built on the real base.
"""

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from caveau.tests.support.tools import require

_BASE = "python:3.14-slim"
_INSTALL_PYTHON = Path(__file__).parents[2] / ".ci/install_python"
_INDEX_PORT = 8099  # on the loopback interface of the daemon's own network namespace
_INDEX_URL = f"http://127.0.0.1:{_INDEX_PORT}"


def _run(*command: str | Path, directory: Path | None = None) -> str:
    result = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    if result.returncode:
        raise RuntimeError(f"{command} exits with {result.returncode}:\n{result.stdout[-5000:]}{result.stderr[-5000:]}")
    return result.stdout


@contextmanager
def offline_base(source: Path, directory: Path, packages: Sequence[str]) -> Iterator[None]:
    """Import the base image, and serve what the Dockerfile in ``source`` installs, including Python ``packages``."""
    require("mmdebstrap", "apt-ftparchive")
    served = directory / "served"
    served.mkdir()
    _import_base(source, directory / "root", served / "debs")
    _download_wheels(source, served / "wheels", packages)
    server = ["python", "-m", "http.server", "--bind=127.0.0.1", "--directory=/served", str(_INDEX_PORT)]
    container = _run("docker", "run", "--detach", "--network=host", f"--volume={served}:/served:ro", _BASE, *server)
    try:
        yield
    finally:
        _run("docker", "rm", "--force", container.strip())


@contextmanager
def built(source: Path, tag: str, packages: Sequence[str]) -> Iterator[None]:
    """Build the image within ``offline_base``, and remove it afterwards: each of its layers is a full copy."""
    _run("docker", "build", "--network=host", f"--build-arg=PACKAGES={' '.join(packages)}", f"--tag={tag}", source)
    _run("docker", "image", "prune", "--force")
    try:
        yield
    finally:
        _run("docker", "rmi", tag)


def _import_base(source: Path, root: Path, debs: Path) -> None:
    (wanted,) = re.findall(
        r"apt-get install -y --no-install-recommends ([\w .+-]+)", (source / "Dockerfile").read_text()
    )
    mirror = _run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()[:1]
    download = f'chroot "$1" apt-get install -y --download-only --no-install-recommends {wanted}'
    # In its own namespaces, so that an interrupted run leaves no mounts for pytest's cleanup to descend into.
    _run(
        "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
        "mmdebstrap", "--variant=minbase", "--include=ca-certificates,netbase,tzdata",
        "--dpkgopt=force-unsafe-io", f"--customize-hook={download}",
        '--customize-hook=mkdir "$1/debs" && cp "$1"/var/cache/apt/archives/*.deb "$1/debs"', "trixie", root, *mirror,
    )  # fmt: skip
    (root / "debs").rename(debs)
    for file in list(debs.iterdir()):
        file.rename(file.with_name(file.name.replace("%", "-")))  # An HTTP server would decode the epoch's %3a.
    (debs / "Packages").write_text(_run("apt-ftparchive", "packages", ".", directory=debs))
    (root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] {_INDEX_URL}/debs ./\n")
    (root / "etc/pip.conf").write_text(f"[global]\nno-index = true\nfind-links = {_INDEX_URL}/wheels/\n")
    _run(_INSTALL_PYTHON, root, "/usr/local")
    archive = root.with_suffix(".tar")
    _run("tar", "-C", root, "-cf", archive, ".")
    _run("docker", "import", "--change=ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", archive, _BASE)
    archive.unlink()
    shutil.rmtree(root)


def _download_wheels(source: Path, wheels: Path, packages: Sequence[str]) -> None:
    download = sys.executable, "-m", "pip", "download", "--quiet", f"--dest={wheels}"
    _run(*download, "--require-hashes", "-r", source / "requirements-runtime.lock")
    _run(*download, "setuptools", *packages)
