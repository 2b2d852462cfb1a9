"""``link-vault`` creates a ``vault`` executable, and never replaces one."""

import subprocess

import pytest
from caveau.cli.main import main


@pytest.fixture
def real_vault(tmp_path):
    """A stand-in for Vault's executable, in a directory of its own."""
    (tmp_path / "real").mkdir()
    file = tmp_path / "real" / "vault"
    file.write_text("#!/bin/sh\n")
    file.chmod(0o755)
    return file


@pytest.mark.peer
def test_the_link_runs_caveau_and_can_be_created_twice(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("PATH", str(tmp_path / "new bin"))
    for _ in range(2):
        assert main(["link-vault", str(tmp_path / "new bin")]) == 0
    assert capsys.readouterr().err == ""
    assert subprocess.check_output(["vault", "version"], text=True).startswith("Caveau v")


def test_an_existing_file_or_link_is_never_replaced(tmp_path, real_vault, capsys):
    (tmp_path / "vault").symlink_to("unmounted/vault")
    for directory in (real_vault.parent, tmp_path):
        assert main(["link-vault", str(directory)]) == 1
        assert f"{directory}/vault already exists" in capsys.readouterr().err
    assert real_vault.read_text() == "#!/bin/sh\n"
    assert str((tmp_path / "vault").readlink()) == "unmounted/vault"


@pytest.mark.parametrize(
    ("path", "warning"),
    [("real:bin", "still runs"), ("bin:real", "now runs Caveau instead of"), ("other", "to the PATH")],
)
def test_the_effect_on_the_path_is_reported(tmp_path, real_vault, monkeypatch, capsys, path, warning):
    monkeypatch.setenv("PATH", ":".join(str(tmp_path / name) for name in path.split(":")))
    assert main(["link-vault", str(tmp_path / "bin")]) == 0
    assert warning in capsys.readouterr().err


def test_a_directory_that_cannot_be_created(real_vault, capsys):
    assert main(["link-vault", str(real_vault / "bin")]) == 1
    assert "cannot be created" in capsys.readouterr().err
