"""Builds the release artifacts. Run it as ``scripts/release``.

They are built from a clone, so that they contain no uncommitted changes.
"""

import argparse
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
import tarfile
import zipfile
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml
from bill_of_materials import bill_of_materials
from builders import BUILDERS, is_usable
from destinations import CLIENT_FILE, GitHub, image_name, install_commands, release_notes

ROOT = Path(__file__).resolve().parents[1]
LINK = re.compile(r"\[([^\]]+)\]\((?!https?://)[^)]+\)")  # a relative link, whose target is not in the release


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def release(source: Path, version: str, options: argparse.Namespace) -> Path:
    """Build the artifacts from the clone ``source``, which this modifies, and return their directory.

    Raises CalledProcessError if a command fails.
    """
    with TemporaryDirectory() as directory:
        staging = Path(directory, f"caveau-{version}")
        staging.mkdir()
        if options.archives:
            for archive in options.archives:
                shutil.copy(archive, staging)
        else:
            build_image(source, version, options.github, staging / f"{staging.name}-image-{platform.machine()}.tar")
        if not options.only_image:
            build_files(source, version, options.github, options.image, staging)
        destination = ROOT / "dist" / staging.name
        shutil.rmtree(destination, ignore_errors=True)  # from an earlier run
        return shutil.copytree(staging, destination)


def build_files(source: Path, version: str, github: GitHub | None, image: str | None, target: Path) -> None:
    """Build everything except the container image."""
    number = version.partition("+")[0]
    if github and image:
        add_destinations(source, number, github, image)
        (target / "release-notes.md").write_text(
            release_notes(number, github, image) + changes_in(number, source / "CHANGELOG.md")
        )
    build_packages(source, version, target)
    build_client(target / f"caveau-{number}-py3-none-any.whl", target / CLIENT_FILE)
    build_chart(source, number, github, image, target / f"caveau-{number}-chart.tgz")
    build_documentation(source, target / f"{target.name}-docs")
    contents = json.dumps(bill_of_materials(source, version), indent=2)
    (target / f"{target.name}.cdx.json").write_text(f"{contents}\n")
    steps = "\n".join((source / page).read_text() for page in ("docs/upgrading.md", "CHANGELOG.md"))
    (target / "upgrading.md").write_text(LINK.sub(r"\1", steps))
    shutil.copy(source / "requirements-server.lock", target)
    (target / "SHA256SUMS").write_text("".join(checksums(target)))


def changes_in(number: str, changelog: Path) -> str:
    """Return the changelog's section for the release ``number``. Raises ValueError if there is none."""
    section = re.search(rf"^## {re.escape(number)} .*?(?=^## |\Z)", changelog.read_text(), re.MULTILINE | re.DOTALL)
    if section is None:
        raise ValueError(f"{changelog.name} has no section for {number}")
    return "\n" + LINK.sub(r"\1", section[0])


def add_destinations(source: Path, number: str, github: GitHub, image: str) -> None:
    """Add links to the package's metadata, and install commands to the manual. The repository has no such names."""
    with (source / "pyproject.toml").open("a") as project:
        project.write("\n[project.urls]\n")
        project.writelines(f'"{label}" = "{url}"\n' for label, url in github.project_urls(number).items())
    page = source / "docs" / "installation.md"
    introduction, sections = page.read_text().split("\n## ", 1)
    commands = install_commands(number, github, image)
    page.write_text(f"{introduction}\n## Install release {number}\n\n{commands}\n## {sections}")


def build_packages(source: Path, version: str, target: Path) -> None:
    """Build the source distribution, and the wheel from it. Their version omits the commit, which PyPI rejects."""
    command = [sys.executable, "-m", "uv", "build", "--quiet", "--no-build-isolation", "--no-create-gitignore"]
    with TemporaryDirectory() as copy:
        shutil.copytree(source, copy, ignore=shutil.ignore_patterns(".git"), dirs_exist_ok=True)
        Path(copy, "PKG-INFO").write_text(f"Version: {version.partition('+')[0]}\n")  # version.py reads it
        command += ["--python", sys.executable, "--out-dir", str(target), copy]
        subprocess.run(command, env=os.environ | {"PYTHONWARNINGS": "ignore"}, check=True)


def build_client(wheel: Path, file: Path) -> None:
    """Write the single-file client with the wheel's code, so that it has the wheel's contents and version."""
    with TemporaryDirectory() as directory, zipfile.ZipFile(wheel) as archive:
        archive.extractall(directory)  # noqa: S202  # our own build
        command = [sys.executable, "-m", "caveau", "write-client", str(file)]
        subprocess.run(command, env=os.environ | {"PYTHONPATH": directory}, cwd=directory,
                       stdout=subprocess.DEVNULL, check=True)  # fmt: skip


def build_chart(source: Path, number: str, github: GitHub | None, image: str | None, file: Path) -> None:
    """Package the Helm chart, with ``image`` as its default. A package is a plain archive, so this needs no Helm."""
    chart = source / "helm" / "caveau"
    metadata = yaml.safe_load((chart / "Chart.yaml").read_text()) | {"version": number, "appVersion": number}
    if github:
        metadata |= {"home": github.site_url, "sources": [github.url]}
    (chart / "Chart.yaml").write_text(yaml.safe_dump(metadata, sort_keys=False))
    if image:
        # This edits the text to keep the comments, which "helm show values" prints.
        before, after = (chart / "values.yaml").read_text().split("\nimage:\n  repository: caveau\n")
        (chart / "values.yaml").write_text(f"{before}\nimage:\n  repository: {image}\n{after}")
    with tarfile.open(file, "w:gz") as archive:
        for path in sorted(filter(Path.is_file, chart.rglob("*"))):
            archive.add(path, path.relative_to(chart.parent))


def build_documentation(source: Path, archive: Path) -> None:
    """Build the documentation site, and save it as ``archive`` with the suffix ``.zip``."""
    with TemporaryDirectory() as directory:
        # The reference is generated from the imported package, which must be the clone and not the installed checkout.
        Path(directory, "caveau").symlink_to(source)
        environment = os.environ | {"PYTHONPATH": directory, "NO_MKDOCS_2_WARNING": "1"}
        command = [sys.executable, "-m", "mkdocs", "build", f"--config-file={source / 'mkdocs.yml'}"]
        subprocess.run([*command, f"--site-dir={directory}/{archive.name}"], cwd=directory, env=environment, check=True)
        shutil.make_archive(str(archive), "zip", directory, archive.name)


def build_image(source: Path, version: str, github: GitHub | None, file: Path) -> None:
    """Build the container image and save it to ``file``, if an image builder is available."""
    builder = next((candidate for candidate in BUILDERS if is_usable(candidate)), None)
    if builder is None:
        print("There is no container image, because neither buildah, podman nor docker works here.\n"
              "To get it, install one, such as with apt-get install buildah, and run this again.\n")  # fmt: skip
        return
    name = f"caveau:{version.partition('+')[0]}"
    labels = {"version": version, "revision": git("rev-parse", "HEAD")}
    if github:
        labels |= {"source": github.url, "documentation": github.site_url}  # GitHub links the package to its source
    flags = [f"--label=org.opencontainers.image.{key}={value}" for key, value in labels.items()]
    if builder != "docker":
        flags.append("--format=docker")  # the OCI format does not support health checks
    subprocess.run([builder, "build", "--quiet", f"--tag={name}", *flags, str(source)], stdout=sys.stderr, check=True)
    save = [argument.format(image=name, file=file) for argument in BUILDERS[builder]]
    subprocess.run([builder, *save], stdout=sys.stderr, check=True)


def checksums(directory: Path) -> Iterator[str]:
    """Yield the lines for ``sha256sum --check``."""
    for file in sorted(directory.iterdir()):
        with file.open("rb") as content:
            yield f"{hashlib.file_digest(content, 'sha256').hexdigest()}  {file.name}\n"


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/release", description="Builds the checked-out commit in dist/.")
    parser.add_argument("--tag", help="fail unless this is the tag for RELEASE in version.py")
    parser.add_argument("--github", type=GitHub.parse, metavar="OWNER/NAME", help="the repository to link to")
    parser.add_argument("--image", type=image_name, metavar="HOST/NAME", help="the chart's default image")
    images = parser.add_mutually_exclusive_group()
    images.add_argument("--only-image", action="store_true", help="build only the image for this architecture")
    images.add_argument("--archives", type=Path, nargs="+", default=[], metavar="FILE",
                        help="include these results of --only-image instead of building an image")  # fmt: skip
    options = parser.parse_args()
    if options.github and not (options.image or options.only_image):
        parser.error("--github needs --image, because the install commands name both")
    return options


def main() -> int | str:
    options = parse_options()
    commit = git("rev-parse", "HEAD")
    with TemporaryDirectory() as directory:
        git("clone", "--quiet", "--shared", "--no-checkout", str(ROOT), directory)
        git("-C", directory, "checkout", "--quiet", "--detach", commit)
        version_module = runpy.run_path(f"{directory}/version.py")
        tag, version = f"v{version_module['RELEASE']}", version_module["version"]()
        if options.tag not in (None, tag):
            return f"The tag is {options.tag}, but RELEASE in version.py requires {tag}. Correct one of them."
        if git("tag", "--list", tag) and git("rev-parse", f"{tag}^{{commit}}") != commit:
            return f"{tag} is another commit: raise RELEASE in version.py, and commit that."
        for archive in options.archives:
            if not (archive.is_file() and archive.match(f"caveau-{version}-image-*.tar")):
                return f"{archive} is not an image of {version}. Build it from this commit with --only-image."
        if options.only_image and not any(map(is_usable, BUILDERS)):
            return "There is no image, because neither buildah, podman nor docker works here. Install one of them."
        if git("status", "--porcelain"):
            print("Your uncommitted changes are not in this release.\n", file=sys.stderr)
        try:
            destination = release(Path(directory), version, options)
        except subprocess.CalledProcessError as error:
            return f"There is no release, because this has failed: {shlex.join(error.cmd)}"
    print(f"The release is in {destination}:\n")
    print(*(f"  {file.name}" for file in sorted(destination.iterdir())), sep="\n")
    if not options.tag:
        print(f"\nWhen you publish it, give its commit this name: git tag {tag}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
