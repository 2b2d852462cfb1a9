"""The ``caveau`` command of the service's copy."""

import subprocess
import sys

import pytest
from caveau.installer import launcher


@pytest.mark.parametrize("locale", [{}, {"LC_ALL": "xx_XX.UTF-8"}])
def test_the_environment_is_passed_on_without_a_warning(tmp_path, locale):
    launcher.write(tmp_path, tmp_path, origin=tmp_path / "origin")
    (tmp_path / "bin/python").symlink_to(sys.executable)
    (tmp_path / "libexec/caveau").write_text(f"#!{sys.executable}\nimport os; os.execv('/usr/bin/env', ['env'])")
    result = subprocess.run([tmp_path / "bin/caveau"], env={"db.url": "x", **locale}, capture_output=True, text=True)
    passed = dict(line.split("=") for line in result.stdout.splitlines() if "LC_ALL" in line or "db.url" in line)
    assert (result.stderr, passed) == ("", {"db.url": "x", **locale})
