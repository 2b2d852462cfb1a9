"""Patterns in the ``function_denylist`` of a template."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU

pytestmark = pytest.mark.slow


def test_a_denylist_pattern(api, tmp_path):
    def renders(text):
        (tmp_path / "template").write_text(text)
        return not subprocess.run([*CAVEAU, "agent", "-config=agent.hcl", "-exit-after-auth"], cwd=tmp_path).returncode

    (tmp_path / "token").write_text(api.server.token)
    (tmp_path / "agent.hcl").write_text(f"""
        vault {{ address = "{api.server.address}" }}
        auto_auth {{ method "token_file" {{ config = {{ token_file_path = "token" }} }} }}
        template {{ source = "template", destination = "out", function_denylist = ["write*", "p*"] }}""")
    assert renders('{{ printf "%s" "a" | toUpper }}')
    assert not renders('{{ "x" | writeToFile "extra" "" "" "0600" }}done')
