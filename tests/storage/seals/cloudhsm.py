"""AWS CloudHSM, as far as it differs from SoftHSM: see ``cloudhsm.c``."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

SOFTHSM = "/usr/lib/softhsm/libsofthsm2.so"


def build(folder: Path) -> str:
    """Return the path of the module. Skips the test without a compiler."""
    compiler = shutil.which("cc")
    if compiler is None:
        pytest.skip("cc is not installed")
    module, source = folder / "cloudhsm.so", Path(__file__).with_suffix(".c")
    command = [compiler, "-shared", "-fPIC", f'-DSOFTHSM="{SOFTHSM}"', "-o", module, source, "-ldl"]
    subprocess.run(command, check=True, capture_output=True)
    return str(module)
