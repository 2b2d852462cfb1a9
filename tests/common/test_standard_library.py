"""The single-file client includes all of ``common``, on hosts that have no libraries."""

import subprocess
import sys
from pathlib import Path

import caveau
from caveau.tests.kernel.declaration import files, module_name


def test_every_module_imports_with_the_standard_library_alone(tmp_path):
    (tmp_path / "caveau").symlink_to(Path(caveau.__file__).parent)
    script = "import " + ", ".join(map(module_name, files(["common/"])))
    subprocess.run([sys.executable, "-E", "-S", "-c", script], cwd=tmp_path, check=True)
