"""Kubernetes: a token is renewed unless the API server reports that its service account is gone."""

import asyncio
import time
from functools import partial

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually, until

from . import adopted
from .kubernetes_api import REVIEWER, kubernetes_api

WEB = "system:serviceaccount:shop:web"
UNCHECKED = "auth/kubernetes/ renews tokens without checking their service accounts"
GET_ACCOUNTS = {"apiGroups": [""], "resources": ["serviceaccounts"], "verbs": ["get"]}


@pytest.fixture
def api():
    with kubernetes_api() as mock:
        yield mock


@pytest.fixture
async def server():
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())  # the API server uses the real time
    await server.call("update", "sys/auth/kubernetes", {"type": "kubernetes"})
    role = {"bound_service_account_names": "*", "bound_service_account_namespaces": "*", "token_period": "1h"}
    await server.call("update", "auth/kubernetes/role/web", role)
    yield server
    await server.seal()


async def log_in(server, cluster, reviewer, jwt):
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": cluster.ca, "token_reviewer_jwt": reviewer}
    await server.call("update", "auth/kubernetes/config", config)
    return (await server.call("update", "auth/kubernetes/login", {"role": "web", "jwt": jwt}, "")).auth["client_token"]


async def renew(server, token):
    assert (await server.call("update", "auth/token/renew-self", token=token)).auth["lease_duration"] == 3600


async def is_stored(server, jwt):
    return any(jwt.encode() in value for value in (await server.plain()).values())


@pytest.mark.advisory("GHSA-gf3j-hm38-jhh5")
@pytest.mark.parametrize("reviewer", ["may get accounts", "may only review"])
async def test_a_token_is_renewed_only_while_its_service_account_exists(server, api, reviewer):
    if reviewer == "may get accounts":
        api.objects.allow(REVIEWER, GET_ACCOUNTS)
    jwt = api.token("shop", "web")
    token = await log_in(server, api, api.token("kube-system", "reviewer"), jwt)
    assert await is_stored(server, jwt) == (reviewer != "may get accounts")
    assert jwt not in str(await server.lookup(token))
    await renew(server, token)

    del api.accounts[WEB]
    with pytest.raises(InvalidRequest, match="service account of this token"):
        await renew(server, token)
    api.accounts[WEB] = "the UID of a new account with the same name"
    with pytest.raises(InvalidRequest, match="service account of this token"):
        await renew(server, token)


async def test_after_the_jwt_expires_the_check_needs_the_permission_to_get_accounts(server, api, caplog):
    token = await log_in(server, api, api.token("kube-system", "reviewer"), api.token("shop", "web", seconds=600))
    await renew(server, token)
    assert UNCHECKED not in caplog.text
    server.clock.advance(1200)
    await renew(server, token)
    await renew(server, token)
    assert caplog.text.count(f"{UNCHECKED}: allow the reviewer token to get service accounts") == 1
    server.clock.advance(60)
    await renew(server, token)
    assert caplog.text.count(UNCHECKED) == 2

    api.objects.allow(REVIEWER, GET_ACCOUNTS)
    del api.accounts[WEB]
    with pytest.raises(InvalidRequest, match="has been deleted"):
        await renew(server, token)


@pytest.mark.parametrize("may_get_accounts", [True, False])
@pytest.mark.parametrize(
    "response",
    [(500, {"message": "etcdserver: request timed out"}), (401, {}), (404, {"message": "no route"}), (200, {})],
    ids=["outage", "expired reviewer token", "proxy without a backend", "another server"],
)
async def test_a_token_is_renewed_if_the_check_fails(server, api, caplog, may_get_accounts, response):
    if may_get_accounts:
        api.objects.allow(REVIEWER, GET_ACCOUNTS)
    token = await log_in(server, api, api.token("kube-system", "reviewer"), api.token("shop", "web"))
    api.handle = lambda *request: response
    await renew(server, token)
    assert UNCHECKED in caplog.text


async def test_a_token_from_an_earlier_release_or_from_vault_is_checked_by_its_metadata(server, api):
    token = await log_in(server, api, api.token("kube-system", "reviewer"), api.token("shop", "web"))
    old_login = {"role": "web"}, (await server.lookup(token))["meta"]
    assert (await adopted.renew(server, "kubernetes", *old_login)).period == 3600
    api.objects.allow(REVIEWER, GET_ACCOUNTS)
    assert (await adopted.renew(server, "kubernetes", *old_login)).period == 3600
    del api.accounts[WEB]
    with pytest.raises(InvalidRequest, match="has been deleted"):
        await adopted.renew(server, "kubernetes", *old_login)


@pytest.mark.slow
async def test_with_a_real_api_server(server, kubernetes, caplog):
    accounts, rbac = "/api/v1/namespaces/test/serviceaccounts", "/apis/rbac.authorization.k8s.io/v1"

    def bind(role):
        subjects = [{"kind": "ServiceAccount", "namespace": "test", "name": "reviewer"}]
        reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role}
        binding = {"metadata": {"name": f"reviewer-{role}"}, "roleRef": reference, "subjects": subjects}
        kubernetes("POST", f"{rbac}/clusterrolebindings", binding)

    def prepare():
        for name in ("reviewer", "app", "deleted", "replaced"):
            kubernetes("POST", accounts, {"metadata": {"name": name}})
        bind("system:auth-delegator")
        attributes = {"group": "authentication.k8s.io", "resource": "tokenreviews", "verb": "create"}
        review = {"spec": {"user": "system:serviceaccount:test:reviewer", "resourceAttributes": attributes}}
        path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        until(lambda: kubernetes("POST", path, review)["status"]["allowed"])
        return [kubernetes.token("test", name) for name in ("reviewer", "app")]

    def allow_reading():
        kubernetes("POST", f"{rbac}/clusterroles", {"metadata": {"name": "get-accounts"}, "rules": [GET_ACCOUNTS]})
        bind("get-accounts")
        until(lambda: kubernetes.status(f"{accounts}/app", reviewer) == 200)

    def delete(name, *, recreate=False):
        kubernetes("DELETE", f"{accounts}/{name}")
        if recreate:
            kubernetes("POST", accounts, {"metadata": {"name": name}})

    async def is_rejected(token):
        try:
            await renew(server, token)
        except InvalidRequest as error:
            return "has been deleted" in str(error)
        return False

    reviewer, jwt = await asyncio.to_thread(prepare)
    token, *others = [
        await log_in(server, kubernetes, reviewer, each)
        for each in [jwt, *[await asyncio.to_thread(kubernetes.token, "test", n) for n in ("deleted", "replaced")]]
    ]
    await renew(server, token)
    assert UNCHECKED not in caplog.text
    await asyncio.to_thread(delete, "deleted")
    await asyncio.to_thread(delete, "replaced", recreate=True)

    with kubernetes.paused():
        await renew(server, token)
    assert f"{UNCHECKED}: the API server did not respond" in caplog.text

    for other in others:
        await eventually(partial(is_rejected, other))  # The API server caches a TokenReview for ten seconds.

    server.clock.advance(3000)
    await renew(server, token)
    server.clock.advance(3000)  # The JWT has expired.
    await renew(server, token)
    assert f"{UNCHECKED}: allow the reviewer token" in caplog.text
    await server.call("update", "auth/token/revoke-self", token=token)

    await asyncio.to_thread(allow_reading)
    jwt = await asyncio.to_thread(kubernetes.token, "test", "app", 86400)
    token = await log_in(server, kubernetes, reviewer, jwt)
    assert not await is_stored(server, jwt)
    await renew(server, token)
    await asyncio.to_thread(delete, "app")
    assert await is_rejected(token)
