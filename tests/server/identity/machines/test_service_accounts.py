"""A Kubernetes service account as a machine, and its manifests."""

import re
import time
from base64 import b64decode

import pytest
import yaml
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.machines.test_routes import token_without

WEB = "identity/machine/web"


@pytest.fixture
def cluster():
    with kubernetes_api() as api:
        yield api


@pytest.fixture
async def server():
    server = await Server(api_addr="https://caveau.example:8200").start(("kv", "kv-v2"))
    await server.call("update", "sys/auth/kubernetes", {"type": "kubernetes"})
    for name in ("shop/db", "bank"):
        await server.call("update", f"kv-v2/data/{name}", {"data": {"password": name}})
    yield server
    await server.core.stop()


async def add(server, *paths, name="web", account="shop/web"):
    body = {"name": name, "service_account": account, "grants": dict.fromkeys(paths, "reader")}
    return await server.call("update", "identity/machine", body)


async def add_with_short_names(server, *paths, name="web", account="shop/web"):
    """Add a machine as 0.10.0 has stored it."""
    await add(server, *paths, name=name, account=account)
    (alias,) = (await server.call("read", f"identity/entity/name/machine-{name}")).data["aliases"]
    await server.call("update", f"identity/entity-alias/id/{alias['id']}", {"custom_metadata": {}})


async def test_an_existing_machine_keeps_its_names_unless_unique_ones_are_requested(server):
    await add_with_short_names(server, "kv/db")
    for fields, name in ({}, "db"), ({"unique_names": True}, "caveau.web.db"):
        assert (await server.call("update", f"{WEB}/manifests", fields)).data["secrets"] == {"kv/db": name}


async def test_the_manifests_read_the_secret_until_the_machine_is_removed(server, cluster):
    server.clock.advance(time.time() - server.clock.time())
    reviewer = cluster.token("kube-system", "reviewer")
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": cluster.ca, "token_reviewer_jwt": reviewer}
    await server.call("update", "auth/kubernetes/config", config)
    await add(server, "kv-v2/shop/")
    response = await server.call("update", f"{WEB}/manifests", {"ca_cert": f"a private key\n{cluster.ca}"})
    store, secret = yaml.safe_load_all(response.data["manifests"])
    vault = store["spec"]["provider"]["vault"]
    auth = vault["auth"]["kubernetes"]
    assert (vault["version"], vault.get("namespace")) == ("v2", None)
    assert b64decode(vault["caBundle"]).decode() == cluster.ca
    assert secret["spec"]["secretStoreRef"]["name"] == store["metadata"]["name"]

    async def log_in(**claims):
        jwt = cluster.token(store["metadata"]["namespace"], auth["serviceAccountRef"]["name"], **claims)
        login = await server.call("update", f"auth/{auth['mountPath']}/login", {"role": auth["role"], "jwt": jwt}, "")
        return login.auth["client_token"]

    token = await log_in(aud=auth["serviceAccountRef"]["audiences"])
    await server.call("read", f"{vault['path']}/data/{secret['spec']['dataFrom'][0]['extract']['key']}", token=token)
    for denied in (log_in(), server.call("read", "kv-v2/data/bank", token=token)):
        with pytest.raises(PermissionDenied):
            await denied
    assert (await server.call("update", f"{WEB}/manifests")).data["unique_names"]  # also after a login
    (machine,) = (await server.call("read", "identity/machine")).data["machines"]
    assert (machine["service_account"], bool(machine["last_login"])) == ("shop/web", True)
    report = (await server.call("update", f"{WEB}/remove")).data
    assert (report["readable_secrets"], report["not_revoked"]) == (["kv-v2/shop/db"], [])
    assert not await server.alive(token)


async def test_awkward_names_stay_text_and_never_share_a_secret(server):
    await add(server, "kv/1e3", "kv/kv/A: b", "kv/x/y", "kv-v2/x-y", "kv/empty/")
    response = await server.call("update", f"{WEB}/manifests", {"unique_names": False})
    assert response.data["secrets"] == {"kv/1e3": "1e3", "kv/kv/A: b": "kv-a-b"}
    for line in ("name: '1e3'", "key: 'kv/kv/A: b'", "version: v1"):
        assert line in response.data["manifests"]
    assert len(response.warnings) == 3


async def test_no_other_account_is_taken_over(server):
    await add(server)
    before = await server.keys_stored()
    for account in ("shop/web", "shop/*", "web", "shop/a,b"):
        with pytest.raises(InvalidRequest):
            await add(server, name="other", account=account)
    assert await server.keys_stored() == before


@pytest.mark.parametrize(
    "role",
    [
        {"audience": "other"},
        {"token_policies": "web"},
        {"bound_service_account_names": "web,api"},
        {"bound_service_account_namespace_selector": '{"matchLabels": {"team": "shop"}}'},
    ],
)
@pytest.mark.parametrize("is_marked", [True, False], ids=["new", "from 0.11.0"])
async def test_a_machine_whose_role_was_edited_can_be_removed(server, role, is_marked):
    await add(server)
    if not is_marked:
        (alias,) = (await server.call("read", "identity/entity/name/machine-web")).data["aliases"]
        body = {"custom_metadata": {"kubernetes_object_names": "unique"}}
        await server.call("update", f"identity/entity-alias/id/{alias['id']}", body)
    await server.call("update", "auth/kubernetes/role/web", role)
    assert [each["name"] for each in (await server.call("read", "identity/machine")).data["machines"]] == ["web"]
    await server.call("update", f"{WEB}/remove")
    for path in ("auth/kubernetes/role/web", "identity/entity/name/machine-web"):
        with pytest.raises(NotFound):
            await server.call("read", path)


HANDWRITTEN = {
    "bound_service_account_names": "web",
    "bound_service_account_namespaces": "shop",
    "alias_name_source": "serviceaccount_name",
    "audience": "other",
}


async def test_another_role_is_no_machine(server):
    await add(server, name="api")  # for the same service account
    await server.call("update", "auth/kubernetes/role/web", HANDWRITTEN)
    await server.call("update", "identity/entity/name/machine-web")
    assert [each["name"] for each in (await server.call("read", "identity/machine")).data["machines"]] == ["api"]
    with pytest.raises(NotFound):
        await server.call("update", f"{WEB}/remove", {"mount": "kubernetes"})


async def test_requests_that_do_not_fit_the_machine_are_rejected(server):
    await add(server, "kv/a")
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "identity/machine", {"name": "nas"})
    for path, data in (("nas/manifests", {}), ("web/join-code", {}), ("web/manifests", {"ca_cert": "ca.crt"})):
        with pytest.raises(InvalidRequest):
            await server.call("update", f"identity/machine/{path}", data)
    with pytest.raises(NotFound):
        await server.call("update", f"{WEB}/remove", {"mount": "approle"})
    with pytest.raises(PermissionDenied):
        await server.call("update", f"{WEB}/manifests", token=await token_without(server, "sys/grants/*"))


async def test_unique_names_are_valid_and_differ_between_machines(server):
    objects = []
    for number, name in enumerate(("web", "web-api", "web.api", "web_api", "_")):
        await add(server, "kv/db", "kv/api/db", f"kv/{'x' * 250}", name=name, account=f"shop/{number}")
        response = await server.call("update", f"identity/machine/{name}/manifests")
        store, *secrets = yaml.safe_load_all(response.data["manifests"])
        for secret in secrets:
            assert secret["spec"]["target"]["name"] == secret["metadata"]["name"]
            assert secret["spec"]["secretStoreRef"]["name"] == store["metadata"]["name"]
        objects += [item["metadata"]["name"] for item in (store, *secrets)]
    assert len(set(objects)) == 20
    assert "caveau.web.api-db" in objects
    assert all(len(name) <= 253 and re.fullmatch(r"caveau([.-][a-z0-9]+)+", name) for name in objects)


async def test_a_removal_names_the_machines_that_may_share_an_external_secret(server):
    await add_with_short_names(server, "kv-v2/shop/db")
    for name, path in {"folder": "kv-v2/shop/", "same": "kv/shop-db", "other": "kv/shop/db2", "gone": "kv/"}.items():
        await add_with_short_names(server, path, name=name, account=f"shop/{name}")
    await server.call("delete", "identity/entity/name/machine-gone")
    await add_with_short_names(server, "kv-v2/shop/db", name="elsewhere", account="blog/web")
    for name in ("new", "removed"):
        await add(server, "kv-v2/shop/db", name=name, account=f"shop/{name}")
    assert not (await server.call("update", "identity/machine/removed/remove")).warnings
    (warning,) = (await server.call("update", f"{WEB}/remove")).warnings
    assert warning.endswith("apply them again: folder, same")


@pytest.mark.parametrize(
    ("names", "namespaces", "admits"), [("w*", "*", True), ("*", "blog", False), ("a", "*", False)]
)
async def test_another_role_causes_warnings_only_if_it_admits_the_account(server, names, namespaces, admits):
    await add(server, "kv/a")
    role = {"bound_service_account_names": names, "bound_service_account_namespaces": namespaces}
    await server.call("update", "auth/kubernetes/role/wide", role)
    assert not (await server.call("update", f"{WEB}/manifests")).warnings
    await server.call("update", "auth/kubernetes/role/wide", {"alias_name_source": "serviceaccount_name"})
    for action, text in (("manifests", "role wide also get"), ("remove", "may be incomplete")):
        warnings = (await server.call("update", f"{WEB}/{action}")).warnings
        assert [text in warning for warning in warnings] == [True] * admits


@pytest.mark.parametrize("is_machine", [True, False])
async def test_a_removal_names_another_machine_with_the_same_name(server, is_machine):
    await (add(server) if is_machine else server.call("update", "auth/kubernetes/role/web", HANDWRITTEN))
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/web")
    warnings = (await server.call("update", f"{WEB}/remove")).warnings
    assert ("caveau machine remove web -mount=kubernetes" in warnings[0]) == is_machine
