"""A lockdown does not start if an audit device would log the new root token."""

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server

pytestmark = pytest.mark.slow


def test_a_lockdown_with_a_declared_audit_device(tmp_path):
    (tmp_path / "audit.hcl").write_text(f'audit "file" "own" {{ options {{ file_path = "{tmp_path}/log" }} }}')
    with caveau_server(f"-config={tmp_path}/audit.hcl") as server:
        api = Api(server)
        api.write("sys/mounts/sys/tune", {"audit_non_hmac_response_keys": ["policies"]})
        assert api.read("sys/lockdown")["exposing_audit_devices"] == []
        api.write("sys/mounts/sys/tune", {"audit_non_hmac_response_keys": ["root_token"]})
        assert "in plaintext" in str(api.call("POST", "sys/lockdown", {}).body)
