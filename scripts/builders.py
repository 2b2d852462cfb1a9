"""The programs that build and push container images."""

import shutil
import subprocess

BUILDERS = {
    "buildah": ("push", "{image}", "docker-archive:{file}:{image}"),
    "podman": ("save", "--output={file}", "{image}"),
    "docker": ("save", "--output={file}", "{image}"),
}
"""Image builders, and the arguments with which each saves an image as an archive."""


def is_usable(builder: str) -> bool:
    """Return whether an image builder is installed and usable."""
    return bool(shutil.which(builder)) and not subprocess.run([builder, "info"], capture_output=True).returncode
