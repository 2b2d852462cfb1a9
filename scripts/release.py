"""Builds the release artifacts. Run it as ``scripts/release``.

They are built from a clone, so that they contain no uncommitted changes.
"""

from __future__ import annotations

import hashlib
import json
import os
import platform
import re
import runpy
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from bill_of_materials import bill_of_materials

ROOT = Path(__file__).resolve().parents[1]
BUILDERS = {
    "buildah": ("push", "{image}", "docker-archive:{file}:{image}"),
    "podman": ("save", "--output={file}", "{image}"),
    "docker": ("save", "--output={file}", "{image}"),
}
"""Image builders, and the arguments with which each saves an image as an archive."""
LINK = re.compile(r"\[([^\]]+)\]\((?!https?://)[^)]+\)")  # a relative link, whose target is not in the release


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def release(source: Path, version: str) -> Path:
    """Build all artifacts from the clone ``source`` and return their directory. Raises CalledProcessError if a command
    fails.
    """
    with TemporaryDirectory() as directory:
        staging = Path(directory, f"caveau-{version}")
        staging.mkdir()
        build_packages(source, version, staging)
        build_documentation(source, staging / f"{staging.name}-docs")
        build_image(source, version, staging / f"{staging.name}-image-{platform.machine()}.tar")
        contents = json.dumps(bill_of_materials(source, version), indent=2)
        (staging / f"{staging.name}.cdx.json").write_text(f"{contents}\n")
        steps = "\n".join((source / "docs" / page).read_text() for page in ("upgrading.md", "upgrading-reference.md"))
        (staging / "upgrading.md").write_text(LINK.sub(r"\1", steps))
        shutil.copy(source / "requirements-server.lock", staging)
        (staging / "SHA256SUMS").write_text("".join(checksums(staging)))
        destination = ROOT / "dist" / staging.name
        shutil.rmtree(destination, ignore_errors=True)  # from an earlier run
        return shutil.copytree(staging, destination)


def build_packages(source: Path, version: str, target: Path) -> None:
    """Build the source distribution, and the wheel from it. Their version omits the commit, which PyPI rejects."""
    command = [sys.executable, "-m", "uv", "build", "--quiet", "--no-build-isolation", "--no-create-gitignore"]
    with TemporaryDirectory() as copy:
        shutil.copytree(source, copy, ignore=shutil.ignore_patterns(".git"), dirs_exist_ok=True)
        Path(copy, "PKG-INFO").write_text(f"Version: {version.partition('+')[0]}\n")  # version.py reads it
        command += ["--python", sys.executable, "--out-dir", str(target), copy]
        subprocess.run(command, env=os.environ | {"PYTHONWARNINGS": "ignore"}, check=True)


def build_documentation(source: Path, archive: Path) -> None:
    """Build the documentation site, and save it as ``archive`` with the suffix ``.zip``."""
    with TemporaryDirectory() as directory:
        # The reference is generated from the imported package, which must be the clone and not the installed checkout.
        Path(directory, "caveau").symlink_to(source)
        environment = os.environ | {"PYTHONPATH": directory, "NO_MKDOCS_2_WARNING": "1"}
        command = [sys.executable, "-m", "mkdocs", "build", f"--config-file={source / 'mkdocs.yml'}"]
        subprocess.run([*command, f"--site-dir={directory}/{archive.name}"], cwd=directory, env=environment, check=True)
        shutil.make_archive(str(archive), "zip", directory, archive.name)


def build_image(source: Path, version: str, file: Path) -> None:
    """Build the container image and save it to ``file``, if an image builder is available."""
    builder = next((candidate for candidate in BUILDERS if is_usable(candidate)), None)
    if builder is None:
        print("There is no container image, because neither buildah, podman nor docker works here.\n"
              "To get it, install one, such as with apt-get install buildah, and run this again.\n")  # fmt: skip
        return
    name = f"caveau:{version.partition('+')[0]}"
    labels = {"version": version, "revision": git("rev-parse", "HEAD")}
    flags = [f"--label=org.opencontainers.image.{key}={value}" for key, value in labels.items()]
    if builder != "docker":
        flags.append("--format=docker")  # the OCI format does not support health checks
    subprocess.run([builder, "build", "--quiet", f"--tag={name}", *flags, str(source)], stdout=sys.stderr, check=True)
    save = [argument.format(image=name, file=file) for argument in BUILDERS[builder]]
    subprocess.run([builder, *save], stdout=sys.stderr, check=True)


def is_usable(builder: str) -> bool:
    """Return whether an image builder is installed and usable."""
    return bool(shutil.which(builder)) and not subprocess.run([builder, "info"], capture_output=True).returncode


def checksums(directory: Path) -> Iterator[str]:
    """Yield the lines for ``sha256sum --check``."""
    for file in sorted(directory.iterdir()):
        with file.open("rb") as content:
            yield f"{hashlib.file_digest(content, 'sha256').hexdigest()}  {file.name}\n"


def main() -> int:
    commit = git("rev-parse", "HEAD")
    with TemporaryDirectory() as directory:
        git("clone", "--quiet", "--shared", "--no-checkout", str(ROOT), directory)
        git("-C", directory, "checkout", "--quiet", "--detach", commit)
        version_module = runpy.run_path(f"{directory}/version.py")
        tag = f"v{version_module['RELEASE']}"
        if git("tag", "--list", tag) and git("rev-parse", f"{tag}^{{commit}}") != commit:
            print(f"{tag} is another commit: raise RELEASE in version.py, and commit that.", file=sys.stderr)
            return 1
        if git("status", "--porcelain"):
            print("Your uncommitted changes are not in this release.\n", file=sys.stderr)
        try:
            destination = release(Path(directory), version_module["version"]())
        except subprocess.CalledProcessError as error:
            print(f"There is no release, because this has failed: {shlex.join(error.cmd)}", file=sys.stderr)
            return 1
    print(f"The release is in {destination}:\n")
    print(*(f"  {file.name}" for file in sorted(destination.iterdir())), sep="\n")
    print(f"\nWhen you publish it, give its commit this name: git tag {tag}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
