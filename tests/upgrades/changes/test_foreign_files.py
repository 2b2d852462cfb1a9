"""A cleanup deletes Caveau's own files, but not those that only resemble them."""

import os
import subprocess

import pytest
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.released import V0_7

from .comparison import compared_with
from .installation import Installation
from .test_rekey import RAFT

pytestmark = [pytest.mark.heavy, compared_with(V0_7)]


@pytest.mark.slow
def test_a_raft_node_deletes_only_its_own_leftovers(release, tmp_path):
    own = [tmp_path / "data" / name for name in ("scratch/0123456789abcdef/snapshot", "receiving.part")]
    others = [tmp_path / "data" / name for name in ("scratch/notes/today", "film.part1.rar")]
    for file in own + others:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    with Installation(release, tmp_path, RAFT).running() as api:
        api.require("GET", "sys/storage/raft/snapshot")
    assert not any(map(os.path.exists, own))
    for file in others:
        with release.fixed():
            assert file.exists()


def test_only_caveaus_completions_for_fish_are_removed(release, tmp_path):
    def run(action):
        subprocess.run([*release.command, f"-autocomplete-{action}"], env=clean_environment(tmp_path))

    (directory := tmp_path / ".config/fish/completions").mkdir(parents=True)
    (tmp_path / ".bashrc").touch()
    run("install")
    (file,) = directory.iterdir()
    run("uninstall")
    assert not file.exists()
    file.write_text("# the owner's")
    run("uninstall")
    with release.fixed():
        assert file.exists()
