"""Only the holder of a machine's secret ID can read its offline copies."""

import pytest
from caveau.cli.machines.credentials import DIRECTORY_VARIABLE, MachineCredential
from caveau.delivery.offline_copies import OfflineCopies
from caveau.delivery.versions import Version


def test_the_role_id_alone_does_not_decrypt_a_copy(tmp_path, monkeypatch):
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(tmp_path))
    (tmp_path / "nas").mkdir()
    credential = MachineCredential("nas", "", role_id="public", secret_id="private")
    OfflineCopies(credential).save("secret/app", {"PW": "value"}, Version())
    assert OfflineCopies(credential).load("secret/app")[0] == {"PW": "value"}
    with pytest.raises(OSError, match="earlier credential"):
        OfflineCopies(credential._replace(secret_id="other")).load("secret/app")
