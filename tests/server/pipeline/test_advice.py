"""A warning turns a 204 into a 200 only for a client that asks for advice."""

import pytest
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.auth.microsoft import CLIENT, TENANT, azure
from caveau.tests.support.peers import REFUSING_ADDRESS


def test_a_setting_that_does_not_work_yet_returns_204(api):
    api.write("sys/mounts/ldap", {"type": "ldap"})
    directory = {"url": f"ldaps://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "b"}
    assert api.write("ldap/config", directory).status == 204
    assert api.write("identity/oidc/client/app", {"redirect_uris": "https://app.example/cb"}).status == 204


@pytest.mark.slow
def test_mapping_the_github_user_named_default(api):
    api.write("sys/auth/github", {"type": "github"})
    path, body = "auth/github/map/users/default", {"value": "default"}
    assert api.write(path, body).status == 204
    warnings = api.require("POST", path, body, X_Caveau_Advice="true").warnings
    assert any("map/teams/default" in warning for warning in warnings)


@pytest.mark.slow
def test_shortening_the_period_of_an_azure_static_role(api):
    with only_loopback(), azure() as cloud:
        endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), cloud.address)
        api.write("sys/mounts/azure", {"type": "azure"})
        api.write("azure/config", {"tenant_id": TENANT, "client_id": CLIENT, "client_secret": "s3cret", **endpoints})
        role = {"application_object_id": cloud.directory.add_application("shop")["id"], "seamless_rotation": False}
        api.write("azure/static-roles/shop", role)
        assert api.write("azure/static-roles/shop", {"rotation_period": "24h"}).status == 204
