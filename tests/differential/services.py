"""The services that both sides of a comparison use, as the variables of the transcripts name them."""

from __future__ import annotations

import json

import pytest
from caveau.tests.auth.kubernetes_api import Api
from caveau.tests.differential.script import Case
from caveau.tests.postgresql import Cluster
from caveau.tests.rabbitmq import PASSWORD, ROOT, RabbitMq

_DATABASE = "compared"


def needs_slow_service(case: Case) -> bool:
    """Whether a case needs RabbitMQ or a real API server of Kubernetes, which take long to start."""
    return "cluster" in case.needs or any("$mquri" in each.line for each in case.requests)


def postgresql_variables(cluster: Cluster) -> dict[str, str]:
    """A database: its URL with placeholders, its superuser, and a user for static roles. Their names are always the
    same, because recorded answers contain them."""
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
    """The API server that is asked about the tokens of pods, and two tokens."""
    return {
        "k8s": api.address,
        "k8s_ca": json.dumps(api.ca)[1:-1],
        "k8s_reviewer": api.token("kube-system", "reviewer", seconds=7200),
        "k8s_pod": api.token("shop", "web", seconds=7200),
    }


def rabbitmq_variables(node: RabbitMq) -> dict[str, str]:
    return {"mquri": node.uri, "mquser": ROOT, "mqpassword": PASSWORD}


def cluster_variables(request: pytest.FixtureRequest) -> dict[str, str]:
    """A real API server of Kubernetes, on which both sides create service accounts."""
    made = request.getfixturevalue("kubernetes")
    return {"kube": made.address, "kube_ca": json.dumps(made.ca)[1:-1], "kube_creator": made.token("caveau", "caveau")}
