"""Publishes what scripts/release has built for the checked-out commit, to each destination that you name.

It never replaces a published file or image with a different one, so you can repeat it after a failure.
"""

import argparse
import filecmp
import json
import re
import runpy
import shlex
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from uuid import uuid4

from builders import is_usable
from destinations import GitHub, chart_repository, image_name

ROOT = Path(__file__).resolve().parents[1]
BUILDERS = "buildah", "podman"  # Docker cannot combine archives into a multi-platform image
# Some registries deny reading a package that does not exist yet. If the denial is real, they deny the push too.
DENIED = r"(?<!permission )denied|403 \(?Forbidden"


class ConflictError(Exception):
    """A destination has another build of this release. The argument names what differs."""


def upload_url(text: str) -> str:
    if not re.fullmatch(r"https?://[^/@]+(/.*)?", text):
        raise argparse.ArgumentTypeError("expected an HTTP or HTTPS URL without credentials")
    return text


def run(*command: str | Path) -> str:
    return subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def look_up(*command: str, missing: str) -> str | None:
    """Return the output of a command, or None if its error matches ``missing``.

    Any other failure raises CalledProcessError, because an outage must not pass for permission to overwrite.
    """
    result = subprocess.run(command, capture_output=True, text=True)
    if result.returncode and re.search(missing, result.stderr.strip()):
        return None
    sys.stderr.write(result.stderr)
    result.check_returncode()
    return result.stdout


def read_member(archive: Path, name: str) -> str:
    with tarfile.open(archive) as contents:
        member = contents.extractfile(name)
        assert member is not None
        return member.read().decode()


def publish_packages(packages: list[Path], index: str) -> None:
    """The index itself rejects another build of a published version."""
    run(sys.executable, "-m", "uv", "publish", f"--publish-url={index}", *packages)


def publish_image(archives: list[Path], image: str, number: str, builder: str) -> None:
    """Push the archives as one multi-platform image, also as ``latest`` unless that is a later release.

    A repetition may add an architecture."""
    # An image's ID is the digest of its configuration, which unlike that of its manifest survives compression.
    ids = {Path(json.loads(read_member(archive, "manifest.json"))[0]["Config"]).stem for archive in archives}
    published = published_image_ids(image, number, builder)
    if published - ids:
        raise ConflictError(f"{image}:{number}")
    tags = [number] if published != ids else []
    latest = published_image_ids(image, "latest", builder)
    if latest != ids and all(release_of(each, builder) <= parse_number(number) for each in latest):
        tags.append("latest")
    with temporary_manifest(builder) as manifest:
        for archive in archives:
            run(builder, "manifest", "add", manifest, f"docker-archive:{archive}")
        for tag in tags:
            run(builder, "manifest", "push", "--all", "--format=v2s2", manifest, f"docker://{image}:{tag}")


def parse_number(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d+", version.partition("+")[0])]


def release_of(image_id: str, builder: str) -> list[int]:
    """Return the release number of a local image, or an empty list if it has none."""
    label = re.search(
        r'"org\.opencontainers\.image\.version": "(.*?)"', run(builder, "inspect", "--type=image", image_id)
    )
    return parse_number(label[1] if label else "")


def published_image_ids(image: str, tag: str, builder: str) -> set[str]:
    # "manifest inspect" could query the registry, but it prefers local images and may ignore REGISTRY_AUTH_FILE.
    with temporary_manifest(builder) as manifest:
        add = builder, "manifest", "add", "--all", manifest, f"docker://{image}:{tag}"
        if look_up(*add, missing=f"manifest unknown|name unknown|not found$|{DENIED}") is None:
            return set()
        entries = json.loads(run(builder, "manifest", "inspect", manifest))["manifests"]
    return {run(builder, "pull", "--quiet", f"docker://{image}@{entry['digest']}") for entry in entries}


@contextmanager
def temporary_manifest(builder: str) -> Iterator[str]:
    """Yield the name of an empty manifest list in the builder's storage."""
    manifest = f"localhost/caveau-{uuid4()}"
    run(builder, "manifest", "create", manifest)
    try:
        yield manifest
    finally:
        subprocess.run([builder, "manifest", "rm", manifest], stdout=subprocess.DEVNULL)


def publish_chart(chart: Path, image: str, number: str) -> None:
    name = f"{chart_repository(image)}/caveau"
    with TemporaryDirectory() as directory:
        pull = "helm", "pull", name, f"--version={number}", f"--destination={directory}"
        if look_up(*pull, missing=f": not found$|{DENIED}") is None:
            run("helm", "push", chart, chart_repository(image))
        elif not filecmp.cmp(chart, Path(directory, f"caveau-{number}.tgz"), shallow=False):
            raise ConflictError(f"{name}:{number}")


def publish_github_release(files: Path, notes: Path, github: GitHub, number: str) -> None:
    """Create the release or complete an existing one. A new release stays a draft until it has every file."""
    release = f"v{number}", f"--repo={github.name}"
    view = look_up("gh", "release", "view", *release, "--json=assets,isDraft", missing=r"^release not found$")
    if view is None:
        run("gh", "release", "create", *release, "--draft", "--verify-tag", f"--title=Caveau {number}",
            f"--notes-file={notes}")  # fmt: skip
    state: dict[str, Any] = json.loads(view) if view else {"assets": [], "isDraft": True}
    absent = []
    with TemporaryDirectory() as directory:
        if state["assets"]:
            run("gh", "release", "download", *release, f"--dir={directory}")
        for file in sorted(files.iterdir()):
            published = Path(directory, file.name)
            if not published.exists():
                absent.append(file)
            elif not filecmp.cmp(file, published, shallow=False):
                raise ConflictError(f"{file.name} in the release v{number} of {github.name}")
    if absent:
        run("gh", "release", "upload", *release, *absent)
    if state["isDraft"]:
        run("gh", "release", "edit", *release, "--draft=false")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/publish", description=__doc__)
    parser.add_argument("--index", type=upload_url, metavar="URL", help="the upload URL of the package index")
    parser.add_argument("--image", type=image_name, metavar="HOST/NAME", help="the image's repository")
    parser.add_argument("--chart", action="store_true", help="also push the Helm chart, as HOST/NAME/charts/caveau")
    parser.add_argument("--github", type=GitHub.parse, metavar="OWNER/NAME", help="the repository for a GitHub release")
    options = parser.parse_args()
    if not (options.index or options.image or options.github):
        parser.error("at least one destination is required: --index, --image or --github")
    if options.chart and not options.image:
        parser.error("--chart needs --image")
    return options


def main() -> int | str:
    options = parse_options()
    version_module = runpy.run_path(str(ROOT / "version.py"))
    number = version_module["RELEASE"]
    directory = ROOT / "dist" / f"caveau-{version_module['version']()}"
    packages = [directory / f"caveau-{number}-py3-none-any.whl", directory / f"caveau-{number}.tar.gz"]
    archives = sorted(directory.glob(f"{directory.name}-image-*.tar"))
    chart, notes = directory / f"caveau-{number}-chart.tgz", directory / "release-notes.md"

    if not archives or not all(package.is_file() for package in packages):
        return f"Nothing was published, because {directory} lacks the image or a package. Run scripts/release."
    if options.chart and f"\n  repository: {options.image}\n" not in read_member(chart, "caveau/values.yaml"):
        return f"Nothing was published, because scripts/release has not run with --image={options.image}."
    if options.github and not (notes.is_file() and f"{options.github.url}/" in notes.read_text()):
        return f"Nothing was published, because scripts/release has not run with --github={options.github.name}."
    for program, is_needed in {"helm": options.chart, "gh": options.github}.items():
        if is_needed and not shutil.which(program):
            return f"Nothing was published, because {program} is not installed."
    builder = next(filter(is_usable, BUILDERS), "") if options.image else ""
    if options.image and not builder:
        return "Nothing was published, because neither buildah nor podman works here. Install one of them."

    try:
        if options.index:
            publish_packages(packages, options.index)
            print(f"Published the package caveau {number}.")
        if options.image:
            publish_image(archives, options.image, number, builder)  # The number is the chart's default tag.
            machines = " and ".join(archive.stem.rpartition("-")[2] for archive in archives)
            print(f"Published the image {options.image}:{number}, which runs only on {machines}.")
        if options.chart:
            publish_chart(chart, options.image, number)
            print(f"Published the chart {chart_repository(options.image)}/caveau:{number}.")
        if options.github:
            publish_github_release(directory, notes, options.github, number)
            print(f"Published {options.github.url}/releases/tag/v{number}.")
    except subprocess.CalledProcessError as error:
        return (
            f"The release is not completely published, because this has failed: {shlex.join(error.cmd)}\n"
            "Fix the cause and repeat scripts/publish, without building the release again."
        )
    except ConflictError as error:
        return (
            f"The release is not completely published, because {error} exists with different contents.\n"
            "It was not replaced. Publish the files of the first build, or raise RELEASE in version.py."
        )
    return 0


if __name__ == "__main__":
    sys.exit(main())
