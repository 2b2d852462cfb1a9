"""A library release that lacks a feature that Caveau uses is rejected with a helpful message."""

from __future__ import annotations

import subprocess
import sys

import pytest
from caveau.framework.errors import CaveauError
from caveau.framework.host.library_parts import needs

SERVER = """
import sys
{change}
from caveau.cli.main import main
sys.exit(main(["server", "-dev", "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token"]))
"""
PARSER = "import aiohttp.http_parser as p"


def test_the_message_names_the_library_its_version_the_part_and_what_works():
    with (
        pytest.raises(
            CaveauError, match=r"^aiohttp 3\.\S+ is .* use its frobnicator .*pip install 'aiohttp<3\.15,>=3\.14\.4'$"
        ),
        needs("aiohttp", "its frobnicator"),
    ):
        from aiohttp import frobnicator  # noqa: F401


@pytest.mark.parametrize(
    "change",
    [
        f"{PARSER}; del p.HttpRequestParser",
        f"{PARSER}; p.HttpRequestParser = lambda *_, **__: None",
        f"{PARSER}; old = p.HttpRequestParser; p.HttpRequestParser = lambda *a, max_headers, **o: old(*a, **o)",
    ],
)
def test_a_server_does_not_start_with_an_aiohttp_of_which_a_part_has_changed(change):
    command = [sys.executable, "-c", SERVER.format(change=change)]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode == 1
    assert "Traceback" not in result.stderr
    assert "but Caveau cannot use the HTTP parser of this release" in result.stderr
    assert "pip install 'aiohttp<3.15,>=3.14.4'" in result.stderr


def test_a_node_does_not_start_with_a_pysyncobj_of_which_a_part_has_changed():
    change = "import pysyncobj as p; p.SyncObj._SyncObj__updateClusterConfiguration = lambda *_: None"
    command = [sys.executable, "-c", f"{change}\nimport caveau.storage.raft.consensus.pysyncobj_adapter"]
    result = subprocess.run(command, capture_output=True, text=True)
    assert "CaveauError: pysyncobj 0.3." in result.stderr
    assert "pip install 'pysyncobj<0.4,>=0.3.17'" in result.stderr
