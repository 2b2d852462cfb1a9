"""The setuptools build backend, with a check for a missing compiler, and without stale files in the wheel."""

import os
import platform
import shutil
import sys

from setuptools import build_meta
from setuptools.build_meta import *  # noqa: F403  # the other hooks of PEP 517 and PEP 660

_NO_COMPILER_MESSAGE = """\
Caveau needs orjson, whose wheels for Python 3.15 require glibc 2.39. This system has glibc {glibc}, and no compiler.
Create the virtual environment with Python 3.14, or install a C compiler and Rust.
If you have another source for orjson, set CAVEAU_SKIP_COMPILER_CHECK=1."""


def _check_compiler():
    """Exit with advice if the installer would go on to compile orjson, and fail with an error from Rust's tools."""
    if sys.version_info < (3, 15) or os.environ.get("CAVEAU_SKIP_COMPILER_CHECK"):
        return
    library, version = platform.libc_ver()
    # orjson's build downloads Rust if necessary, but Rust needs cc to link.
    if library == "glibc" and tuple(map(int, version.split(".")[:2])) < (2, 39) and not shutil.which("cc"):
        sys.exit(_NO_COMPILER_MESSAGE.format(glibc=version))


# Installers call one of these two hooks before they resolve the dependencies.
def get_requires_for_build_wheel(config_settings=None):
    _check_compiler()
    return build_meta.get_requires_for_build_wheel(config_settings)


def get_requires_for_build_editable(config_settings=None):
    _check_compiler()
    return build_meta.get_requires_for_build_editable(config_settings)


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    shutil.rmtree("build", ignore_errors=True)
    try:
        return build_meta.build_wheel(wheel_directory, config_settings, metadata_directory)
    finally:
        shutil.rmtree("build", ignore_errors=True)
