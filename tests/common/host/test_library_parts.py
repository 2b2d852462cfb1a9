"""A library release that lacks a feature that Caveau uses is rejected with a helpful message."""

import subprocess
import sys

import pytest
from caveau.common.errors import CaveauError
from caveau.common.host.library_parts import needs


def test_the_message_names_the_library_its_version_the_part_and_what_works():
    with (
        pytest.raises(
            CaveauError, match=r"^pysyncobj 0\.\S+ is .* use its frobnicator .*pip install 'pysyncobj<0\.4,>=0\.3\.17'$"
        ),
        needs("pysyncobj", "its frobnicator"),
    ):
        from pysyncobj import frobnicator  # noqa: F401


def test_a_node_does_not_start_with_a_pysyncobj_of_which_a_part_has_changed():
    change = "import pysyncobj as p; p.SyncObj._SyncObj__updateClusterConfiguration = lambda *_: None"
    command = [sys.executable, "-c", f"{change}\nimport caveau.storage.raft.consensus.pysyncobj_adapter"]
    result = subprocess.run(command, capture_output=True, text=True)
    assert "CaveauError: pysyncobj 0.3." in result.stderr
    assert "pip install 'pysyncobj<0.4,>=0.3.17'" in result.stderr
