"""What the audit log must and must not contain."""

import pytest


@pytest.fixture
def log(api, tmp_path):
    api.write("sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "audit.log")}})
    return tmp_path / "audit.log"


def test_the_log_has_no_refresh_token(api, log):
    api.token(meta={"oauth2_refresh_token": "from the provider"})
    assert "from the provider" not in log.read_text()


def test_the_client_gets_its_refresh_token_and_the_log_has_other_metadata(api, log):
    meta = {"oauth2_refresh_token": "from the provider", "role": "family"}
    assert api.read("auth/token/lookup-self", api.token(meta=meta))["meta"] == meta
    assert '"role":"family"' in log.read_text()


def test_rotation_deletes_only_the_files_that_it_has_rotated(api, tmp_path):
    own, other = tmp_path / "audit-1700000000000000000.log", tmp_path / "audit-2.log"
    own.touch()
    other.touch()
    options = {"file_path": str(tmp_path / "audit.log"), "rotate_bytes": "100", "rotate_max_files": "1"}
    api.write("sys/audit/file", {"type": "file", "options": options})
    for _ in range(3):
        api.token()
    assert not own.exists()
    assert other.exists()
