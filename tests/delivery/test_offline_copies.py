"""Only the holder of a machine's secret ID can read its offline copies."""

import pytest
from caveau.agent.kv_versions import Version
from caveau.cli.machines.credentials import DIRECTORY_VARIABLE, MachineCredential
from caveau.delivery.offline_copies import OfflineCopies


def test_the_role_id_alone_does_not_decrypt_a_copy(tmp_path, monkeypatch):
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(tmp_path))
    (tmp_path / "nas").mkdir()
    credential = MachineCredential("nas", "", role_id="public", secret_id="private")
    OfflineCopies(credential).save("secret/app", {"PW": "value"}, Version())
    assert OfflineCopies(credential).load("secret/app")[0] == {"PW": "value"}
    with pytest.raises(OSError, match="earlier credential"):
        OfflineCopies(credential._replace(secret_id="other")).load("secret/app")


def test_the_oldest_and_the_nine_newest_values_without_a_version_are_kept(tmp_path, monkeypatch):
    monkeypatch.setenv("CAVEAU_MACHINES_DIR", str(tmp_path))
    (tmp_path / "nas").mkdir()
    copies = OfflineCopies(MachineCredential("nas", "http://127.0.0.1:1", secret_id="id"))
    for number in range(13):
        copies.save("kv/app", {"PW": number}, Version())
    kept = [copies.load_set_aside(file, "kv/app")["PW"] for file in copies.set_aside_files("kv/app")]
    assert kept == [0, *range(3, 12)]


@pytest.mark.parametrize("has_new_names", [False, True])
def test_rotations_of_one_field_do_not_displace_the_only_copy_of_another(tmp_path, monkeypatch, has_new_names):
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(tmp_path))
    (tmp_path / "nas").mkdir()
    copies = OfflineCopies(MachineCredential("nas", "http://127.0.0.1:1", secret_id="id"))
    for number in range(110 if has_new_names else 30):
        rotated = {f"TOKEN_{number * has_new_names}": number}
        copies.save("kv/app", {"PW": "lost" if number == 3 else "restored", **rotated}, Version())
    kept = [copies.load_set_aside(file, "kv/app") for file in copies.set_aside_files("kv/app")]
    if has_new_names:
        assert len(kept) == 100
    else:
        assert [fields["TOKEN_0"] for fields in kept] == [0, 3, *range(20, 29)]
