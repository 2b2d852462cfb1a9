"""hvac against the Azure secrets engine: the calls in hvac's own tests, and credential generation."""

import hvac
import pytest

from ..auth.loopback import only_loopback
from ..auth.microsoft import CLIENT, TENANT, azure
from ..auth.microsoft_authorization import SUBSCRIPTION

SCOPE = f"/subscriptions/{SUBSCRIPTION}/resourceGroups/shop"


@pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
def test_configuration_roles_and_credentials(root: hvac.Client, name: str) -> None:
    root.sys.enable_secrets_engine("azure", path=name)
    engine, mount_args = root.secrets.azure, {"mount_point": name}
    for environment in (None, "AzureUSGovernmentCloud"):
        engine.configure(SUBSCRIPTION, TENANT, environment=environment, **mount_args)
        config = engine.read_config(**mount_args)
        assert (config["subscription_id"], config["tenant_id"]) == (SUBSCRIPTION, TENANT)
        assert config["environment"] == (environment or "")
    engine.delete_config(**mount_args)
    config = engine.read_config(**mount_args)
    assert {config[key] for key in ("subscription_id", "tenant_id", "client_id", "environment")} == {""}
    with only_loopback(), azure() as microsoft:
        endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), microsoft.address)
        root.write_data(f"{name}/config", data={"tenant_id": TENANT, **endpoints})
        engine.configure(SUBSCRIPTION, TENANT, CLIENT, "s3cret", **mount_args)
        engine.create_or_update_role("web", [{"role_name": "Reader", "scope": SCOPE}], ttl="1h", **mount_args)
        assert engine.list_roles(**mount_args)["keys"] == ["web"]
        credentials = engine.generate_credentials("web", **mount_args)
        assert not microsoft.directory.accepts(credentials["client_id"], credentials["client_secret"])
        root.sys.disable_secrets_engine(name)  # This waits until everything in Azure has been cleaned up.
        assert not microsoft.directory.named()
        assert not microsoft.authorization.assignments
