"""Sends the same requests to Caveau and OpenBao, and checks that every difference in the responses is accounted for.

These comparisons take minutes. On every change, ``test_vault.py`` compares the same requests with recorded responses.

``DIFFERENTIAL_AREAS=kv_v2,token`` runs only those transcripts, and skips the check for unused rows.
``DIFFERENTIAL_REPORT=FILE`` writes the full table of differences to that file.
"""

import os
from collections.abc import Callable
from pathlib import Path

import pytest
from caveau.tests.auth.kubernetes_api import Api
from caveau.tests.differential.replay import replay
from caveau.tests.differential.report import Report, coverage
from caveau.tests.differential.script import Case, load
from caveau.tests.differential.services import (
    api_variables,
    cluster_variables,
    postgresql_variables,
    rabbitmq_variables,
)
from caveau.tests.differential.sweep import sweep
from caveau.tests.support.peers import bao_server_like_vault, bao_server_sealed, caveau_server, caveau_server_sealed
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.rabbitmq import RabbitMq

pytestmark = [pytest.mark.peer, pytest.mark.slow, pytest.mark.timeout(1800)]

BAO = (bao_server_like_vault, bao_server_sealed)
CAVEAU = (caveau_server, caveau_server_sealed)
MIN_AGREEMENT = 0.97

_areas = {area for area in os.environ.get("DIFFERENTIAL_AREAS", "").split(",") if area}


def _cases(cluster: dict[str, str]) -> list[Case]:
    return [
        case for case in [*load(), *sweep()]
        if (not _areas or case.area in _areas) and (cluster or "cluster" not in case.needs)
    ]  # fmt: skip


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> dict[str, str]:
    """Variables for a real Kubernetes API server, on which both sides create service accounts. Empty if none is
    installed.
    """
    try:
        return cluster_variables(request)
    except pytest.skip.Exception:
        if "CAVEAU_CI" in os.environ:
            raise
        return {}


@pytest.mark.long
def test_caveau_agrees_with_bao(
    record_property: Callable[[str, object], None],
    postgresql: Cluster,
    rabbitmq: RabbitMq,
    api: Api,
    cluster: dict[str, str],
) -> None:
    cases = _cases(cluster)
    variables = {
        **postgresql_variables(postgresql), **api_variables(api), **cluster, **rabbitmq_variables(rabbitmq),
    }  # fmt: skip
    report = Report(replay(cases, CAVEAU, BAO, **variables))
    summary = f"{report.summary()}\n{'' if _areas else coverage(cases)}"
    record_property("report", f"{summary}\n{report.table(limit=150)}")
    if path := os.environ.get("DIFFERENTIAL_REPORT"):
        Path(path).write_text(f"{summary}\n{report.table()}\n")
    clients = [f"{observation.request.line}: {difference}" for observation, difference in report.unexplained
               if observation.case.area == "kubernetes_clients" and not difference.is_value_difference]  # fmt: skip
    assert clients == []
    assert report.agreeing >= MIN_AGREEMENT
    assert _areas or not cluster or not report.unused


@pytest.mark.long
def test_bao_agrees_with_itself(
    record_property: Callable[[str, object], None],
    postgresql: Cluster,
    rabbitmq: RabbitMq,
    api: Api,
    cluster: dict[str, str],
) -> None:
    """Any difference between OpenBao and itself is noise that the comparison should have normalized.

    A few of its responses are nondeterministic (such as which check a wrong key share fails first), so a difference
    must occur in two runs.
    """

    def run_comparison() -> Report:
        variables = {
        **postgresql_variables(postgresql), **api_variables(api), **cluster, **rabbitmq_variables(rabbitmq),
    }  # fmt: skip
        return Report(replay(_cases(cluster), BAO, BAO, **variables), intended=())

    report = run_comparison()
    record_property("report", report.summary())
    if remaining := set(report.table().splitlines()):
        assert not remaining & set(run_comparison().table().splitlines())
