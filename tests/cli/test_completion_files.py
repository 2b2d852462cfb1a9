"""Removing the completions deletes only Caveau's own file."""

import subprocess

from caveau.tests.support.peers import CAVEAU, clean_environment


def test_only_caveaus_completions_for_fish_are_removed(tmp_path):
    def run(action):
        subprocess.run([*CAVEAU, f"-autocomplete-{action}"], env=clean_environment(tmp_path))

    (directory := tmp_path / ".config/fish/completions").mkdir(parents=True)
    (tmp_path / ".bashrc").touch()
    run("install")
    (file,) = directory.iterdir()
    run("uninstall")
    assert not file.exists()
    file.write_text("# the owner's")
    run("uninstall")
    assert file.exists()
