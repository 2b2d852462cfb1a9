"""Kubernetes: logins with tokens of service accounts, against an API server that reviews them."""

import asyncio
import json
import time

import pytest
from caveau.auth.kubernetes import reviewer_expiry, roles
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.common.host import pod
from caveau.framework.clients import kubernetes_api as api_server
from caveau.framework.clients.http_client import HttpClient
from caveau.tests.server.harness import Server
from caveau.tests.support.rsa_keys import OTHER_RSA
from caveau.tests.support.waiting import eventually

from .kubernetes_api import REVIEWER, kubernetes_api, self_signed_context

MOUNT = "auth/kubernetes/"
UNREACHABLE = "the Kubernetes API server cannot be reached; see the server log for details"


@pytest.fixture
def api():
    with kubernetes_api() as mock:
        yield mock


@pytest.fixture
async def server(api):
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())  # the API server uses the real time
    await server.call("update", "sys/auth/kubernetes", {"type": "kubernetes"})
    await server.call("update", MOUNT + "config", {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca})
    await server.call("update", MOUNT + "role/web", {
        "bound_service_account_names": "web,job-*", "bound_service_account_namespaces": "shop,team-*", "policies": "p",
    })  # fmt: skip
    yield server
    await server.seal()


async def login(server, token, role="web"):
    return (await server.call("update", MOUNT + "login", {"role": role, "jwt": token}, token="")).auth


async def test_repeated_logins_of_a_pod_map_to_the_same_entity(server, api):
    auth = await login(server, api.token("shop", "web"))
    assert auth["policies"] == ("default", "p")
    uid = api.accounts["system:serviceaccount:shop:web"]
    assert auth["metadata"] == {
        "role": "web", "service_account_name": "web", "service_account_namespace": "shop",
        "service_account_secret_name": "", "service_account_uid": uid,
    }  # fmt: skip
    assert (await server.lookup(auth["client_token"]))["display_name"] == "kubernetes-shop-web"
    assert (await login(server, api.token("shop", "web") + "\n"))["entity_id"] == auth["entity_id"]
    assert (await login(server, api.token("team-a", "job-7")))["entity_id"] != auth["entity_id"]


@pytest.mark.parametrize(("namespace", "name", "more", "reason"), [
    ("shop", "other", {}, "does not allow the service account 'other'"),
    ("shops", "web", {}, "does not allow the namespace 'shops'"),
    ("shop", "web", {"seconds": -600}, "the token has expired"),
    ("shop", "web", {"nbf": 4_000_000_000}, "the token is not valid yet"),
    ("shop", "web", {"key": OTHER_RSA}, "the API server returned 401: Unauthorized"),
    ("shop", "web", {"kubernetes.io": {}}, "does not name a service account"),
    ("shop", "web", {"exp": "soon"}, "exp is not a time"),
    ("shop", "web", {"sub": "system:serviceaccount:shop:gone"}, 'serviceaccounts "gone" not found'),
    ("shop", "web", {"sub": REVIEWER}, "the token belongs to a different user"),
    ("shop", "web", {"kubernetes.io": {"namespace": "shop", "serviceaccount": {"name": "web", "uid": "old"}}},
     "replaced by another one of the same name"),
])  # fmt: skip
async def test_the_reason_for_a_denial_is_only_logged(server, api, caplog, namespace, name, more, reason):
    api.token("kube-system", "reviewer")
    api.token("shop", "web")
    with pytest.raises(PermissionDenied, match=r"^permission denied$"):
        await login(server, api.token(namespace, name, **more))
    assert reason in caplog.text


async def test_a_rejected_reviewer_token_is_a_problem_until_it_works_or_is_replaced(server, api, monkeypatch):
    async def problems_after_denial(token):
        with pytest.raises(PermissionDenied):
            await login(server, token)
        return server.core.problems.current()

    valid, forged = api.token("shop", "web"), api.token("shop", "web", key=OTHER_RSA)
    assert not await problems_after_denial(forged)
    reviewer = api.token("kube-system", "reviewer")
    config = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "token_reviewer_jwt": reviewer}
    await server.call("update", MOUNT + "config", config)
    assert not await problems_after_denial(forged)
    for remedy in (lambda: login(server, valid), lambda: server.call("update", MOUNT + "config", config)):
        with monkeypatch.context() as patch:
            patch.setattr(api, "key", OTHER_RSA)
            (problem,) = await problems_after_denial(valid)
        assert "no pod can log in: the API server returned 401" in problem.cause
        await remedy()
        assert not server.core.problems.current()


async def test_a_reviewer_token_is_a_problem_before_it_expires(server, api, monkeypatch):
    async def configure(token):
        config = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "token_reviewer_jwt": token}
        await server.call("update", MOUNT + "config", config)

    def notices():
        return [problem.is_advance_notice for problem in server.core.problems.of_kind("reviewer_token").values()]

    monkeypatch.setattr(reviewer_expiry, "_CHECK_INTERVAL_SECONDS", 0.01)
    await configure(api.token("kube-system", "reviewer", seconds=365 * 86400))
    await server.seal()
    await server.unseal()
    assert not notices()
    server.clock.advance(340 * 86400)
    await eventually(lambda: notices() == [True])
    server.clock.advance(30 * 86400)
    await eventually(lambda: notices() == [False])  # which stops the heartbeat
    await configure("a token without an expiry")
    assert not notices()


async def test_malformed_tokens_are_denied(server, caplog):
    for text in ("x", "a.b.c", "eyJhbGciOiJub25lIn0.e30.", "x" * 100_000):
        with pytest.raises(PermissionDenied):
            await login(server, text)
    with pytest.raises(InvalidRequest, match="missing jwt"):
        await login(server, "")
    with pytest.raises(InvalidRequest, match='invalid role name "none"'):
        await login(server, "x", "none")


async def test_a_long_name_does_not_fill_the_log(server, api, caplog):
    with pytest.raises(PermissionDenied):
        await login(server, api.token("shop", "x" * 10_000))
    assert "service account name or namespace in the token is longer than" in caplog.text
    assert "x" * 300 not in caplog.text


async def test_logins_fail_during_an_api_server_outage_and_then_recover(server, api, caplog):
    token = api.token("shop", "web")
    api.down = True
    with pytest.raises(InvalidRequest, match=UNREACHABLE):
        await login(server, token)
    assert "the API server returned 500: etcdserver: request timed out" in caplog.text
    api.down = False
    await login(server, token)
    other = {"kubernetes_host": api.address, "kubernetes_ca_cert": (await asyncio.to_thread(self_signed_context))[1]}
    await server.call("update", MOUNT + "config", other)
    with pytest.raises(InvalidRequest, match=UNREACHABLE):
        await login(server, token)
    assert "the API server cannot be reached: self-signed certificate" in caplog.text


async def test_a_throttled_token_review_is_retried(server, api):
    """Thousands of pods may start at the same moment."""
    api.throttled_requests = 1
    await login(server, api.token("shop", "web"))


async def test_which_token_authenticates_the_token_review(server, api, tmp_path, monkeypatch):
    token, config = api.token("shop", "web"), {"kubernetes_host": api.address}
    await login(server, token)
    assert api.reviews[-1]["by"] == "system:serviceaccount:shop:web"
    monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
    await asyncio.to_thread((tmp_path / "ca.crt").write_text, api.ca)
    await asyncio.to_thread((tmp_path / "token").write_text, api.token("caveau", "caveau") + "\n")
    await server.call("update", MOUNT + "config", config)
    await login(server, token)
    assert api.reviews[-1]["by"] == "system:serviceaccount:caveau:caveau"
    await asyncio.to_thread((tmp_path / "token").write_text, api.token("caveau", "renewed"))
    server.clock.advance(61)
    await login(server, token)
    assert api.reviews[-1]["by"] == "system:serviceaccount:caveau:renewed"
    reviewer = api.token("kube-system", "reviewer")
    await server.call("update", MOUNT + "config", config | {"token_reviewer_jwt": reviewer})
    await login(server, token)
    assert api.reviews[-1]["by"] == REVIEWER
    data = (await server.call("read", MOUNT + "config")).data
    assert data["token_reviewer_jwt_set"] is True
    assert reviewer not in json.dumps(data)


async def test_only_its_own_cluster_gets_the_token_of_the_pod(server, api, other_ca, tmp_path, monkeypatch):
    """Otherwise, anyone who can configure the auth method could obtain the token."""
    monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
    await asyncio.to_thread((tmp_path / "token").write_text, api.token("caveau", "caveau"))
    for pod_ca, reviewer_account in ((other_ca, "shop:web"), (other_ca + api.ca, "caveau:caveau")):
        await asyncio.to_thread((tmp_path / "ca.crt").write_text, pod_ca)
        await login(server, api.token("shop", "web"))
        assert api.reviews[-1]["by"] == f"system:serviceaccount:{reviewer_account}"
        server.clock.advance(61)


@pytest.mark.parametrize(("port", "reviewer_account"), [("", "caveau:caveau"), ("1", "shop:web")])
async def test_in_a_namespace_only_the_address_that_the_pod_knows_gets_its_token(
    server, api, port, reviewer_account, tmp_path, monkeypatch, caplog
):
    monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
    for name, text in (("token", api.token("caveau", "caveau")), ("ca.crt", api.ca)):
        await asyncio.to_thread((tmp_path / name).write_text, text)
    host, _, own_port = api.address.removeprefix("https://").rpartition(":")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", host)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", port or own_port)
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/kubernetes", {"type": "kubernetes"})
    await server.call("update", f"team/{MOUNT}config", {"kubernetes_host": api.address})
    bound = {"bound_service_account_names": "web", "bound_service_account_namespaces": "shop"}
    await server.call("update", f"team/{MOUNT}role/web", bound)
    await server.call("update", f"team/{MOUNT}login", {"role": "web", "jwt": api.token("shop", "web")}, token="")
    assert api.reviews[-1]["by"] == f"system:serviceaccount:{reviewer_account}"
    assert ("the token of this server's pod is not sent" in caplog.text) == bool(port)


async def test_without_a_ca_the_api_server_is_not_contacted(server, api, tmp_path, monkeypatch, caplog):
    token, ca = api.token("shop", "web"), tmp_path / "ca.crt"
    monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
    await asyncio.to_thread(ca.write_text, api.ca)
    await server.call("update", MOUNT + "config", {"kubernetes_host": api.address})
    await asyncio.to_thread(ca.unlink)
    with pytest.raises(InvalidRequest, match=UNREACHABLE):
        await login(server, token)
    assert "ca.crt cannot be read" in caplog.text
    await asyncio.to_thread(ca.write_text, api.ca)
    await login(server, token)


@pytest.fixture
def other_ca():
    return self_signed_context()[1]


async def test_an_api_server_with_a_public_certificate(server, api, monkeypatch):
    """Its CA is in the system trust store, which is used only if the configuration opts in."""
    monkeypatch.setattr(api_server, "HttpClient", lambda trusted: HttpClient(trusted or api.ca))
    config = {"kubernetes_host": api.address.removeprefix("https://"), "disable_local_ca_jwt": True}
    await server.call("update", MOUNT + "config", config)
    await login(server, api.token("shop", "web"))


async def test_the_ca_of_the_pod_is_read_again(server, api, other_ca, tmp_path, monkeypatch):
    token, ca = api.token("shop", "web"), tmp_path / "ca.crt"
    monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
    await asyncio.to_thread(ca.write_text, other_ca)
    await server.call("update", MOUNT + "config", {"kubernetes_host": api.address})
    with pytest.raises(InvalidRequest, match=UNREACHABLE):
        await login(server, token)
    await asyncio.to_thread(ca.write_text, api.ca)
    server.clock.advance(61)
    await login(server, token)


async def test_audiences(server, api, caplog):
    role = {"bound_service_account_names": "web", "bound_service_account_namespaces": "shop", "audience": "vault"}
    (warning,) = (await server.call("update", MOUNT + "role/strict", role | {"audience": ""})).warnings
    assert "also accepts tokens that service accounts have requested for other services" in warning
    assert not (await server.call("update", MOUNT + "role/strict", role)).warnings
    with pytest.raises(PermissionDenied):
        await login(server, api.token("shop", "web"), "strict")
    token = api.token("shop", "web", audience="vault")
    with pytest.raises(PermissionDenied):
        await login(server, token, "strict")
    assert "401: Unauthorized; set token_reviewer_jwt" in caplog.text  # the client's own token cannot call the API
    reviewer = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "token_reviewer_jwt": api.token("x", "y")}
    await server.call("update", MOUNT + "config", reviewer)
    await login(server, token, "strict")
    assert api.reviews[-1]["audiences"] == ["vault"]
    await login(server, token)  # any audience, if the role names none


async def test_namespaces_by_their_labels(server, api):
    selector = "matchLabels: {team: shop}\nmatchExpressions: [{key: env, operator: NotIn, values: [test]}]"
    role = {"bound_service_account_names": "*", "bound_service_account_namespace_selector": selector}
    await server.call("update", MOUNT + "role/team", role)
    token = api.token("shop-eu", "web")
    for labels, allowed in (
        (None, False), ({"team": "shop"}, True), ({"team": "shop", "env": "test"}, False), ({"env": "prod"}, False),
    ):  # fmt: skip
        if labels is not None:
            api.namespaces["shop-eu"] = labels
        if allowed:
            await login(server, token, "team")
        else:
            with pytest.raises(PermissionDenied):
                await login(server, token, "team")


async def test_an_issuer_counts_only_if_it_is_checked(server, api):
    """As in Vault. Setting an issuer without enabling the check returns a warning."""
    config = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "issuer": "https://other"}
    assert "disable_iss_validation=false" in (await server.call("update", MOUNT + "config", config)).warnings[0]
    await login(server, api.token("shop", "web"))
    assert not (await server.call("update", MOUNT + "config", config | {"disable_iss_validation": False})).warnings
    with pytest.raises(PermissionDenied):
        await login(server, api.token("shop", "web"))
    await server.call("update", MOUNT + "config", config | {"disable_iss_validation": False, "issuer": ""})
    await login(server, api.token("shop", "web"))


async def test_keys_of_the_cluster_verify_first(server, api):
    config = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "pem_keys": [api.ca + api.public]}
    await server.call("update", MOUNT + "config", config)
    await login(server, api.token("shop", "web"))
    api.reviews.clear()
    with pytest.raises(PermissionDenied):
        await login(server, api.token("shop", "web", key=OTHER_RSA))
    assert not api.reviews
    with pytest.raises(InvalidRequest, match="does not contain any valid public keys"):
        await server.call("update", MOUNT + "config", config | {"pem_keys": "x"})


async def test_annotations_become_metadata_of_the_alias(server, api):
    config = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "use_annotations_as_alias_metadata": True}
    await server.call("update", MOUNT + "config", config)
    assert (await server.call("read", MOUNT + "config")).data["use_annotations_as_alias_metadata"] is True
    with pytest.raises(PermissionDenied):  # the API server returns no annotations
        await login(server, api.token("shop", "web"))
    prefix = "vault.hashicorp.com/alias-metadata-"
    api.annotations["shop/serviceaccounts/web"] = {
        f"{prefix}env": "prod", f"{prefix}service_account_name": "admin", "team": "a"
    }  # fmt: skip
    auth = await login(server, api.token("shop", "web"))
    [alias] = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data["aliases"]
    assert (alias["metadata"]["env"], alias["metadata"]["service_account_name"]) == ("prod", "web")
    assert "team" not in alias["metadata"]
    assert "env" not in auth["metadata"]


async def test_an_alias_by_name_outlives_the_account(server, api):
    await server.call("update", MOUNT + "role/web", {"alias_name_source": "serviceaccount_name"})
    first = await login(server, api.token("shop", "web"))
    del api.accounts["system:serviceaccount:shop:web"]
    assert (await login(server, api.token("shop", "web")))["entity_id"] == first["entity_id"]


async def test_a_token_cannot_be_renewed_without_its_role(server, api):
    auth = await login(server, api.token("shop", "web"))
    await server.call("update", MOUNT + "role/web", {"token_policies": "p,q"})  # for new tokens
    renewed = await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    assert (renewed.auth["renewable"], renewed.auth["policies"]) == (True, ("default", "p"))
    await server.call("delete", MOUNT + "role/web")
    with pytest.raises(InvalidRequest, match="role of this token has been deleted"):
        await server.call("update", "auth/token/renew-self", token=auth["client_token"])


@pytest.mark.parametrize("selector", [
    "matchExpressions: [{key: env, operator: NotIn, values: [true]}]",
    "matchExpressions: [{key: env, operator: NotIn, values: test}]",
    "matchExpressions: [{key: env, operator: NotIn}]",
    "matchExpressions: [{key: env, operator: [In]}]",
    "matchExpressions: [{key: [env], operator: Exists}]",
    "matchLabels: {env: 1}",
    "matchLabels: {env: 2020-13-45}",
    "[" * 5000,
])  # fmt: skip
def test_invalid_selectors_are_rejected(selector):
    """Some of them would allow the namespaces that they are meant to exclude."""
    with pytest.raises(InvalidRequest, match="bound_service_account_namespace_selector"):
        roles.parse_namespace_selector(selector)


@pytest.mark.parametrize(("values", "problem"), [
    ({}, '"bound_service_account_names" can not be empty'),
    ({"bound_service_account_names": "a"}, '"bound_service_account_namespaces" can not be empty'),
    ({"bound_service_account_names": "a,*", "bound_service_account_namespaces": "n"}, 'can not mix "[*]" with values'),
    ({"bound_service_account_names": "a", "bound_service_account_namespace_selector": "x"}, "invalid .*selector"),
    ({"bound_service_account_names": "a", "bound_service_account_namespaces": "n", "alias_name_source": "x"},
     "invalid alias_name_source"),
])  # fmt: skip
async def test_invalid_roles_are_rejected(server, values, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", MOUNT + "role/new", values)
