"""Which stored credential a command uses."""

import os

import pytest
from caveau.cli.errors import CommandError
from caveau.cli.machines import credentials as credentials


@pytest.fixture
def join(tmp_path, monkeypatch):
    monkeypatch.setenv(credentials.DIRECTORY_VARIABLE, str(tmp_path))

    def join(name):
        (tmp_path / name).mkdir(0o700)
        credentials.store_credential(credentials.MachineCredential(name, "https://caveau.invalid"))

    return join


def test_the_private_directory_of_another_user_is_rejected(join, monkeypatch):
    join("nas")
    assert credentials.load_credential("nas").name == "nas"
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with pytest.raises(CommandError, match="must belong to the user"):
        credentials.load_credential("nas")


def test_only_a_single_machine_is_the_default(join, tmp_path):
    (tmp_path / "unfinished").mkdir()
    with pytest.raises(CommandError, match="has not joined"):
        credentials.default_machine()
    join("nas")
    assert credentials.default_machine() == "nas"
    join("pi")
    with pytest.raises(CommandError, match="-machine: nas, pi"):
        credentials.default_machine()
