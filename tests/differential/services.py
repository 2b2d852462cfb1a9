"""Transcript variables for the external services that both sides of a comparison use."""

import json

import pytest
from caveau.tests.auth.kubernetes_api import Api
from caveau.tests.differential.script import Case
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.rabbitmq import PASSWORD, ROOT, RabbitMq

_DATABASE = "compared"


def needs_slow_service(case: Case) -> bool:
    """Return whether a case needs RabbitMQ or a real Kubernetes API server, both of which are slow to start."""
    return "cluster" in case.needs or any("$mquri" in request.line for request in case.requests)


def postgresql_variables(cluster: Cluster) -> dict[str, str]:
    """Create a database if necessary, and return variables for its URL template, its superuser and a static role user.

    The names are fixed because recorded responses contain them.
    """
    if not cluster.psql(f"SELECT 1 FROM pg_database WHERE datname = '{_DATABASE}'"):
        cluster.psql(f"CREATE DATABASE {_DATABASE}")
        cluster.psql(f"CREATE ROLE app_{_DATABASE} LOGIN")
    user, _, password = cluster.url("").removeprefix("postgres://").partition("@")[0].partition(":")
    return {
        "pgurl": cluster.url(_DATABASE, "{{username}}", "{{password}}") + "?sslmode=disable",
        "pguser": user,
        "pgpassword": password,
        "pgapp": f"app_{_DATABASE}",
    }


def api_variables(api: Api) -> dict[str, str]:
    """Return variables for the Kubernetes API server that reviews pod tokens, and for two tokens."""
    return {
        "k8s": api.address,
        "k8s_ca": json.dumps(api.ca)[1:-1],
        "k8s_reviewer": api.token("kube-system", "reviewer", seconds=7200),
        "k8s_pod": api.token("shop", "web", seconds=7200),
    }


def rabbitmq_variables(node: RabbitMq) -> dict[str, str]:
    return {"mquri": node.uri, "mquser": ROOT, "mqpassword": PASSWORD}


def cluster_variables(request: pytest.FixtureRequest) -> dict[str, str]:
    """Return variables for a real Kubernetes API server, on which both sides create service accounts."""
    cluster = request.getfixturevalue("kubernetes")
    return {
        "kube": cluster.address,
        "kube_ca": json.dumps(cluster.ca)[1:-1],
        "kube_creator": cluster.token("caveau", "caveau"),
    }
