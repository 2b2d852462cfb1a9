"""The agent configuration that the web UI of 0.5.0 generated for Docker Compose keeps working."""

from __future__ import annotations

import subprocess

import hvac
import pytest
from caveau.tests.support.peers import CAVEAU, caveau_server, clean_environment

pytestmark = pytest.mark.heavy

CONFIG = r"""
auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"

      remove_secret_id_file_after_reading = false
    }
  }
}

template_config {
  exit_on_retry_failure = true
}

template {
  destination = "secrets.env"
  perms       = "0600"
  contents    = <<EOF
{{ define "quoted" -}}
{{ if eq (toJSON .) "null" }}{{ sprig_fail "a field is missing from the secret" }}{{ end -}}
"{{ print . | regexReplaceAll "[\\\\\"$]" "\\$0" }}"
{{- end -}}
{{ with secret "secret/data/blog" -}}
PASSWORD={{ template "quoted" index .Data.data "PASSWORD" }}
{{- end }}
EOF
}
"""


@pytest.mark.slow
def test_the_agent_writes_the_env_file(tmp_path):
    with caveau_server() as server:
        client = hvac.Client(server.address, server.token)
        client.secrets.kv.v2.create_or_update_secret("blog", {"PASSWORD": 'a"$b'})
        client.sys.enable_auth_method("approle")
        machine = client.write("identity/machine", name="blog", grants={"secret/blog": "reader"})["data"]
        credential = client.sys.unwrap(machine["wrapping_token"])["data"]
        client.adapter.close()
        files = {"role-id": credential["role_id"], "secret-id": credential["secret_id"], "agent.hcl": CONFIG}
        for name, text in files.items():
            (tmp_path / name).write_text(text)
        environment = clean_environment(tmp_path) | {"VAULT_ADDR": server.address}
        command = [*CAVEAU, "agent", "-config=agent.hcl", "-exit-after-auth"]
        subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=120)
    assert (tmp_path / "secrets.env").read_text().strip() == r'PASSWORD="a\"\$b"'
