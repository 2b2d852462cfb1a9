"""``kv import`` does not mistake other formats for a ``.env`` file, but still stores them as quoted values."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment

FILES = {
    "sops": "PASSWORD=ENC[AES256_GCM,data:YQ==,type:str]\nsops_mac=ENC[AES256_GCM,data:YQ==,type:str]\n",
    "kubernetes": "apiVersion: v1\nkind: Secret\ndata:\n  password: YQ==\n",
}


@pytest.mark.parametrize("name", FILES)
def test_encoded_values_are_not_stored_as_passwords(api, tmp_path, name):
    def import_(text):
        variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": "root"}
        command = [*CAVEAU, "kv", "import", f"secret/{name}", "-"]
        subprocess.run(command, input=text, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=120)
        return api.read(f"secret/data/{name}")["data"]

    assert import_(f"FILE='\n{FILES[name]}'") == {"FILE": f"\n{FILES[name]}"}
    fields = import_(FILES[name])
    assert list(fields) == ["FILE"]
