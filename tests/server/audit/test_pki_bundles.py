"""The audit log of a PKI mount that leaves ``certificate`` unhashed, as ``pki health-check`` advises."""

import json

import pytest

ROOT = {"common_name": "Root", "key_type": "ec"}


@pytest.fixture
def log(api, tmp_path):
    api.write("sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "audit.log")}})
    api.write("sys/mounts/pki", {"type": "pki", "config": {"audit_non_hmac_response_keys": ["certificate"]}})
    return tmp_path / "audit.log"


def test_only_the_client_gets_the_private_key(api, log):
    data = api.write("pki/root/generate/exported", ROOT | {"format": "pem_bundle"}).data
    assert data["certificate"] == f"{data['private_key']}\n{data['issuing_ca']}"
    assert "PRIVATE KEY" not in log.read_text()


def test_the_log_has_certificates_and_bundles_without_a_key(api, log):
    for kind, form in (("exported", "pem"), ("internal", "pem_bundle")):
        data = api.write(f"pki/root/generate/{kind}", ROOT | {"format": form}).data
        assert json.dumps(data["certificate"]) in log.read_text()
