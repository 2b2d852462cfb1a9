"""hvac against the Nomad secrets engine, for which it has only the generic methods."""

import hvac
import pytest
from caveau.tests.support.acl_servers import FakeNomad, run_fake_server


@pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
def test_a_token_works_until_its_lease_is_revoked(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("nomad", path=name)
    with run_fake_server(FakeNomad) as nomad:
        nomad.bootstrap()
        root.write_data(f"{name}/config/access", data={"address": f"http://{nomad.address}", "token": nomad.token})
        root.write_data(f"{name}/role/web", data={"policies": ["reader"]})
        credentials = root.read(f"{name}/creds/web")
        secret = credentials["data"]["secret_id"]
        assert nomad.request("GET", "acl/token/self", token=secret)["Policies"] == ["reader"]
        root.sys.revoke_lease(credentials["lease_id"])
        assert not nomad.accepts(secret)
        root.sys.disable_secrets_engine(name)
