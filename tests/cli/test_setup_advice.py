"""The server says how to replace a configuration file of ``caveau setup`` only if that file is at fault."""

import subprocess
import sys

import pytest
from caveau.tests.support.peers import clean_environment


@pytest.mark.parametrize(("text", "flags"), [("storage {", ()), ("", ()), ("", ("-log-level=loud",))])
def test_advice_follows_only_an_error_in_the_file(tmp_path, text, flags):
    for name in ("caveau.hcl", "ca.pem", "unseal.key"):
        (tmp_path / name).write_text(text)
    command = [sys.executable, "-m", "caveau", "server", f"-config={tmp_path}/caveau.hcl", *flags]
    result = subprocess.run(command, cwd=tmp_path, env=clean_environment(tmp_path), capture_output=True, timeout=120)
    assert (result.returncode, b"Correct the file" in result.stderr) == (1, not flags)
