"""hvac against the Consul secrets engine."""

import hvac
import pytest
from caveau.tests.support.acl_servers import FakeConsul, run_fake_server


@pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
def test_roles_and_tokens(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("consul", path=name)
    engine, mount_args = root.secrets.consul, {"mount_point": name}
    with run_fake_server(FakeConsul) as consul:
        consul.bootstrap()
        engine.configure_access(consul.address, consul.token, scheme="http", **mount_args)
        engine.create_or_update_role("web", policies=["reader"], ttl="10m", max_ttl="1h", **mount_args)
        assert engine.list_roles(**mount_args)["data"]["keys"] == ["web"]
        assert engine.read_role("web", **mount_args)["data"]["max_ttl"] == 3600
        credentials = engine.generate_credentials("web", **mount_args)
        assert consul.accepts(credentials["data"]["token"])
        root.sys.revoke_lease(credentials["lease_id"])
        assert not consul.accepts(credentials["data"]["token"])
        engine.delete_role("web", **mount_args)
        root.sys.disable_secrets_engine(name)
