"""Publishes the packages and images that scripts/release has built for the checked-out commit."""

from __future__ import annotations

import argparse
import re
import runpy
import shlex
import subprocess
import sys
from pathlib import Path
from uuid import uuid4

from release import ROOT, is_usable

BUILDERS = "buildah", "podman"  # Docker cannot combine archives into a multi-platform image


def upload_url(text: str) -> str:
    if not re.fullmatch(r"https?://[^/@]+(/.*)?", text):
        raise argparse.ArgumentTypeError("expected an HTTP or HTTPS URL without credentials")
    return text


def repository(text: str) -> str:
    # A builder sends a name such as "team/caveau" to Docker Hub, because its first part does not look like a host.
    if not re.fullmatch(r"(localhost|[\w.-]+[.:][\w-]+)(/[a-z0-9._-]+)+", text):
        raise argparse.ArgumentTypeError("expected HOST/NAME without a tag, such as registry.example.com/caveau")
    return text


def publish(packages: list[Path], index: str, archives: list[Path], image: str, builder: str) -> None:
    """Upload the packages, and the archives as one multi-platform image. Raises CalledProcessError."""
    manifest = f"localhost/caveau-{uuid4()}"
    subprocess.run([builder, "manifest", "create", manifest], stdout=subprocess.DEVNULL, check=True)
    try:
        for archive in archives:
            add = [builder, "manifest", "add", manifest, f"docker-archive:{archive}"]
            subprocess.run(add, stdout=subprocess.DEVNULL, check=True)
        # The packages go first. An index rejects another build of a published version, but a registry would replace it.
        upload = [sys.executable, "-m", "uv", "publish", f"--publish-url={index}", *map(str, packages)]
        subprocess.run(upload, check=True)
        subprocess.run(
            [builder, "manifest", "push", "--all", "--format=v2s2", manifest, f"docker://{image}"], check=True
        )
    finally:
        subprocess.run([builder, "manifest", "rm", manifest], stdout=subprocess.DEVNULL)


def main() -> int | str:
    parser = argparse.ArgumentParser(prog="scripts/publish", description=__doc__)
    parser.add_argument("--index", required=True, type=upload_url, help="the upload URL of the package index")
    parser.add_argument("--image", required=True, type=repository, help="the image's repository, as HOST/NAME")
    arguments = parser.parse_args()

    version_module = runpy.run_path(str(ROOT / "version.py"))
    number = version_module["RELEASE"]
    directory = ROOT / "dist" / f"caveau-{version_module['version']()}"
    packages = [directory / f"caveau-{number}-py3-none-any.whl", directory / f"caveau-{number}.tar.gz"]
    archives = sorted(directory.glob(f"{directory.name}-image-*.tar"))
    if not archives or not all(package.is_file() for package in packages):
        return f"Nothing was published, because {directory} lacks the image or a package. Run scripts/release."
    builder = next(filter(is_usable, BUILDERS), None)
    if builder is None:
        return "Nothing was published, because neither buildah nor podman works here. Install one of them."

    image = f"{arguments.image}:{number}"  # the chart's default tag
    try:
        publish(packages, arguments.index, archives, image, builder)
    except subprocess.CalledProcessError as error:
        return (
            f"The release is not completely published, because this has failed: {shlex.join(error.cmd)}\n"
            "Fix the cause and repeat scripts/publish, without building the release again."
        )
    machines = " and ".join(archive.stem.rpartition("-")[2] for archive in archives)
    print(f"Published the package caveau {number}, and the image {image}, which runs only on {machines}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
