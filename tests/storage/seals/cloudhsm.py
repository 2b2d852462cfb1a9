"""A PKCS#11 module that emulates how AWS CloudHSM differs from SoftHSM. See ``cloudhsm.c``."""

import subprocess
from pathlib import Path

SOFTHSM = "/usr/lib/softhsm/libsofthsm2.so"


def build(folder: Path) -> str:
    """Compile the module and return its path. Skips the test if there is no compiler."""
    module, source = folder / "cloudhsm.so", Path(__file__).with_suffix(".c")
    command = ["cc", "-shared", "-fPIC", f'-DSOFTHSM="{SOFTHSM}"', "-o", module, source, "-ldl"]
    subprocess.run(command, check=True, capture_output=True)
    return str(module)
