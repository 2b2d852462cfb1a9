"""Deleted service accounts, and a reviewer that Kubernetes rejects."""

import pytest
from caveau.tests.auth.kubernetes_api import REVIEWER, kubernetes_api
from caveau.tests.auth.test_kubernetes import OTHER_RSA
from caveau.tests.auth.test_kubernetes_renewal import GET_ACCOUNTS, WEB


@pytest.fixture
def cluster():
    with kubernetes_api() as mock:
        yield mock


def log_in(api, cluster):
    config = {"kubernetes_host": cluster.address, "kubernetes_ca_cert": cluster.ca}
    role = {"bound_service_account_names": "web", "bound_service_account_namespaces": "shop", "token_period": "1h"}
    api.write("sys/auth/kubernetes", {"type": "kubernetes"})
    api.write("auth/kubernetes/config", config | {"token_reviewer_jwt": cluster.token("kube-system", "reviewer")})
    api.write("auth/kubernetes/role/web", role)
    login = api.write("auth/kubernetes/login", {"role": "web", "jwt": cluster.token("shop", "web")}, "")
    return login.auth["client_token"]


def test_the_token_of_a_deleted_account_is_not_renewed(api, cluster):
    cluster.objects.allow(REVIEWER, GET_ACCOUNTS)
    token = log_in(api, cluster)
    del cluster.accounts[WEB]
    assert not api.call("POST", "auth/token/renew-self", {}, token).ok


def test_a_token_is_renewed_if_its_account_cannot_be_checked(api, cluster):
    token = log_in(api, cluster)
    cluster.review = lambda body: {"user": {}, "error": "service account token has expired"}
    api.write("auth/token/renew-self", {}, token)
    cluster.down = True
    api.write("auth/token/renew-self", {}, token)


def test_a_rejected_reviewer_is_a_problem_but_a_rejected_pod_is_not(api, cluster):
    def problems_after_denial(token):
        assert not api.call("POST", "auth/kubernetes/login", {"role": "web", "jwt": token}, "").ok
        return [problem for problem in api.read("sys/problems")["problems"] if "reject" in problem["cause"]]

    log_in(api, cluster)
    assert not problems_after_denial(cluster.token("shop", "web", key=OTHER_RSA))
    valid, cluster.key = cluster.token("shop", "web"), OTHER_RSA
    assert problems_after_denial(valid)
