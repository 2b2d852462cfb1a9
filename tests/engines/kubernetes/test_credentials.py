"""Tests for service account tokens, and for the cleanup of the objects created for them."""

import asyncio

import jwt
import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.engines.kubernetes.conftest import CREATOR, populate
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import abandoned_leases

RULES = """
rules:
- apiGroups: [""]
  resources: [pods]
  verbs: &verbs [list]
- apiGroups: [""]
  resources: [pods]
  verbs: *verbs
"""
NOT_OF_A_TEAM = "matchExpressions: [{key: team, operator: DoesNotExist}]"
BOUND = {"allowed_kubernetes_namespaces": "shop", "kubernetes_role_name": "list-pods"}
GENERATED = {"allowed_kubernetes_namespaces": "shop", "generated_role_rules": RULES}
EXISTING = {"allowed_kubernetes_namespaces": "shop", "service_account_name": "web"}


async def create(server, role, **request):
    """Write the role ``r``, and create a token."""
    await server.call("update", "kubernetes/roles/r", role)
    return await server.call("update", "kubernetes/creds/r", request)


def created_objects(api):
    """Return the names of the objects that the engine has created, by resource type."""
    initial_names = {"caveau", "web", "list-pods", "rights-of-caveau"}
    return {key.resource: key.name for key in api.objects.stored if key.name not in initial_names}


def claims(response):
    return jwt.decode(response.data["service_account_token"], options={"verify_signature": False})


async def revoke(server, response):
    await server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})


async def test_a_token_of_an_existing_account(server, api):
    response = await create(server, EXISTING, ttl="1h", audiences="vault")
    assert response.data | {"service_account_token": ""} == {
        "service_account_name": "web", "service_account_namespace": "shop", "service_account_token": "",
    }  # fmt: skip
    token_claims = claims(response)
    assert (token_claims["exp"] - token_claims["iat"], token_claims["aud"]) == (3600, ["vault"])
    assert (response.lease_duration, response.renewable) == (3600, False)
    await revoke(server, response)
    assert "serviceaccounts" not in created_objects(api)
    assert "web" in api.objects.names("serviceaccounts")


async def test_no_token_outlives_the_limit_of_its_role(server, api):
    """Kubernetes enforces a minimum token lifetime. Only new accounts can be deleted before it has passed."""
    with pytest.raises(InvalidRequest, match="more than the role's token_max_ttl of 1m0s"):
        await create(server, {**EXISTING, "token_max_ttl": "1m"})
    response = await create(server, {**BOUND, "service_account_name": "", "token_max_ttl": "1m"})
    assert response.lease_duration == 60


async def test_an_account_with_an_existing_role(server, api):
    response = await create(server, {**BOUND, "extra_labels": {"team": "a"}, "extra_annotations": "b=c"})
    name = response.data["service_account_name"]
    assert name.startswith("v-root-r-")
    assert created_objects(api) == {"serviceaccounts": name, "rolebindings": name}
    assert api.objects.is_allowed(f"system:serviceaccount:shop:{name}", "list", "", "pods", "shop")
    assert not api.objects.is_allowed(f"system:serviceaccount:shop:{name}", "list", "", "pods", "test")
    for obj in api.objects.stored.values():
        if obj["metadata"]["name"] == name:
            assert obj["metadata"]["labels"] == {"app.kubernetes.io/managed-by": "Caveau", "team": "a"}
            assert obj["metadata"]["annotations"] == {"b": "c"}
    await revoke(server, response)
    assert created_objects(api) == {}


@pytest.mark.parametrize(("kind", "wide", "objects"), [
    ("Role", False, {"serviceaccounts", "rolebindings", "roles"}),
    ("ClusterRole", False, {"serviceaccounts", "rolebindings", "clusterroles"}),
    ("clusterrole", True, {"serviceaccounts", "clusterrolebindings", "clusterroles"}),
])  # fmt: skip
async def test_an_account_with_a_role_of_its_own(server, api, kind, wide, objects):
    response = await create(server, {**GENERATED, "kubernetes_role_type": kind}, cluster_role_binding=wide)
    user = f"system:serviceaccount:shop:{response.data['service_account_name']}"
    assert created_objects(api).keys() == objects
    assert api.objects.is_allowed(user, "list", "", "pods", "shop")
    assert api.objects.is_allowed(user, "list", "", "pods", "test") == wide
    await revoke(server, response)
    assert created_objects(api) == {}


async def test_revocation_succeeds_if_objects_are_already_deleted(server, api):
    response = await create(server, GENERATED)
    for stale_key in [key for key in api.objects.stored if key.resource == "roles" and key.name != "list-pods"]:
        del api.objects.stored[stale_key]
    api.objects.collect()
    assert created_objects(api) == {}
    await revoke(server, response)


async def test_an_expired_lease_removes_the_account(server, api):
    await create(server, BOUND, ttl="20m")
    api.down = True
    server.clock.advance(1201)
    await server.reap()
    assert created_objects(api)
    api.down = False
    server.clock.advance(3600)
    await server.reap()
    assert created_objects(api) == {}


@pytest.mark.parametrize(("role", "request_", "ttl", "valid", "warning"), [
    ({}, {}, 2_764_800, 2_764_800, ""),
    ({"token_default_ttl": "30m"}, {}, 1800, 1800, ""),
    ({"token_max_ttl": "2h"}, {"ttl": "3h"}, 7200, 7200, "3h0m0s is greater than the role's token_max_ttl of 2h0m0s"),
    ({}, {"ttl": "9999h"}, 2_764_800, 2_764_800, "greater than Vault's max lease ttl 768h0m0s"),
    ({}, {"ttl": 60}, 60, 600, "the token remains valid for 10m0s"),
])  # fmt: skip
async def test_lifetimes(server, role, request_, ttl, valid, warning):
    response = await create(server, {**EXISTING, **role}, **request_)
    assert response.lease_duration == ttl
    assert claims(response)["exp"] - claims(response)["iat"] == valid
    assert [text for text in response.warnings if warning in text] if warning else not response.warnings


async def test_a_cluster_that_limits_tokens_limits_the_lease(server, api):
    api.max_token_seconds = 3600
    response = await create(server, EXISTING, ttl="24h")
    assert response.lease_duration == 3600
    assert response.warnings == ["the API server limits the lifetime of tokens to 1h0m0s"]


@pytest.mark.parametrize(("role", "namespace", "allowed"), [
    ({"allowed_kubernetes_namespaces": "shop,test"}, "shop", True),
    ({"allowed_kubernetes_namespaces": "*"}, "shop", True),
    ({"allowed_kubernetes_namespaces": "test"}, "shop", False),
    ({"allowed_kubernetes_namespaces": "test"}, "", False),  # there is no account web in it
    ({"allowed_kubernetes_namespaces": "shop,test"}, "", False),
    ({"allowed_kubernetes_namespaces": "*"}, "", False),
    ({"allowed_kubernetes_namespaces": "*"}, "..", False),
    ({"allowed_kubernetes_namespaces": "*"}, "shop/serviceaccounts/web", False),
    ({"allowed_kubernetes_namespace_selector": '{"matchLabels": {"team": "shop"}}'}, "shop", True),
    ({"allowed_kubernetes_namespace_selector": NOT_OF_A_TEAM}, "shop", False),
    ({"allowed_kubernetes_namespace_selector": "matchLabels: {team: shop}"}, "none", False),
])  # fmt: skip
async def test_only_allowed_namespaces_get_tokens(server, role, namespace, allowed):
    role = {"service_account_name": "web", **role}
    if allowed:
        assert (await create(server, role, kubernetes_namespace=namespace)).data["service_account_namespace"] == "shop"
    else:
        with pytest.raises(InvalidRequest):
            await create(server, role, kubernetes_namespace=namespace)


async def test_names_are_valid_in_kubernetes(server, api):
    """Caveau allows underscores and capital letters in names, but Kubernetes does not."""
    await server.call("update", "kubernetes/roles/My_Role", BOUND)
    name = (await server.call("update", "kubernetes/creds/My_Role")).data["service_account_name"]
    assert name.startswith("v-root-my-role-")
    response = await create(server, {**BOUND, "name_template": "Shop_{{.RoleName}}-{{random 20}}."})
    assert response.data["service_account_name"].startswith("shop-r-")


async def test_a_name_that_exists_already_stays_with_its_owner(server, api):
    role = {**BOUND, "name_template": "shop"}
    outcomes = await asyncio.gather(*(create(server, role) for _ in range(3)), return_exceptions=True)
    [response] = [outcome for outcome in outcomes if not isinstance(outcome, Exception)]
    assert all(
        "add {{random 20}} to the name_template" in str(outcome) for outcome in outcomes if outcome is not response
    )
    await wait_for_recovery(server)
    assert created_objects(api) == {"serviceaccounts": "shop", "rolebindings": "shop"}
    with pytest.raises(InvalidRequest, match="already exists"):  # the account, and not its binding
        await create(server, {**role, "name_template": "web"})
    await wait_for_recovery(server)
    api.objects.collect()
    assert "web" in api.objects.names("serviceaccounts")
    assert "web" not in api.objects.names("rolebindings")


async def wait_for_recovery(server):
    """Wait until the server has rolled back all failed requests."""
    await asyncio.gather(*server.tenant.running_tasks("recover "))
    assert not await server.tenant.intents.all()


@pytest.mark.parametrize("broken", [1, 2, 3, 4, 5])
async def test_an_outage_at_any_step_leaves_nothing(server, api, monkeypatch, broken):
    """The steps are a dry run, the role, the binding, the account and the token."""
    await server.call("update", "kubernetes/roles/r", GENERATED)
    handle, posts = api.handle, []

    def failing(method, path, *args):
        if method == "POST":
            posts.append(path)
            if len(posts) == broken:
                handle(method, path, *args)  # the change is applied, but the response is lost
                return 504, {"message": "timeout"}
        return handle(method, path, *args)

    monkeypatch.setattr(api, "handle", failing)
    with pytest.raises(InvalidRequest, match="504: timeout"):
        await server.call("update", "kubernetes/creds/r")
    await wait_for_recovery(server)
    api.objects.collect()
    assert created_objects(api) == {}
    assert len(posts) == broken


async def test_errors_name_missing_permissions(server, api):
    rules = '{"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}]}'
    with pytest.raises(InvalidRequest, match=r"(?s)403: .* not currently held:.*secrets"):
        await create(server, {**GENERATED, "generated_role_rules": rules})
    with pytest.raises(InvalidRequest, match="is there a Role 'none'"):
        await create(server, {**BOUND, "generated_role_rules": "", "kubernetes_role_name": "none"})
    with pytest.raises(InvalidRequest, match="a ClusterRoleBinding cannot ref a Role"):
        await create(server, BOUND, cluster_role_binding=True)
    with pytest.raises(InvalidRequest, match="role 'none' does not exist"):
        await server.call("update", "kubernetes/creds/none")
    assert created_objects(api) == {}


async def test_rate_limited_requests_are_retried(server, api):
    api.throttled_requests = 1
    assert (await create(server, EXISTING)).data["service_account_name"] == "web"


async def test_the_mount_can_be_removed_without_the_cluster(server):
    await create(server, GENERATED)
    unreachable = {"kubernetes_host": f"https://{REFUSING_ADDRESS}", "service_account_jwt": "x"}
    await server.call("update", "kubernetes/config", unreachable)
    await server.call("update", "sys/leases/revoke-force/kubernetes")
    await server.call("delete", "sys/mounts/kubernetes")
    assert "kubernetes/" not in (await server.call("read", "sys/mounts")).data


async def test_a_mount_is_removed_with_all_it_has_created(server: Server, api):
    await create(server, GENERATED)
    await server.call("delete", "sys/mounts/kubernetes")
    assert created_objects(api) == {}


async def test_the_account_is_deleted_even_if_its_binding_cannot_be(server, api):
    response = await create(server, BOUND)
    api.objects.allow(CREATOR, {"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["delete"]})
    with pytest.raises(CaveauError, match="forbidden"):
        await revoke(server, response)
    assert list(created_objects(api)) == ["rolebindings"]


@pytest.fixture(params=[b"404 page not found", b'{"kind": "Status", "reason": "NotFound", "details": {}}'])
def proxy(request):
    with serving(*[StubResponse(404, request.param)] * 2) as stub:
        yield stub


async def test_a_404_that_names_no_object_is_not_a_deletion(server, api, proxy):
    response = await create(server, BOUND)
    await server.call("update", "kubernetes/config", {"kubernetes_host": proxy.address})
    with pytest.raises(InvalidRequest, match="returned 404"):
        await revoke(server, response)
    await server.call("update", "kubernetes/config", {"kubernetes_host": api.address})
    await revoke(server, response)
    assert created_objects(api) == {}


@pytest.fixture
def other_cluster():
    with kubernetes_api() as other:
        token = populate(other).token("caveau", "caveau")
        yield {"kubernetes_host": other.address, "kubernetes_ca_cert": other.ca, "service_account_jwt": token}


async def test_an_account_in_another_cluster_is_listed(server, other_cluster):
    response = await create(server, BOUND)
    await server.call("update", "kubernetes/config", other_cluster)
    await revoke(server, response)
    assert await abandoned_leases(server) == [response.lease_id]
