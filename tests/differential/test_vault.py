"""Caveau's responses match Vault's in status, headers, fields and values, except as listed in ``intended_vault.py``."""

import os
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest
from caveau.tests.auth.kubernetes_api import Api
from caveau.tests.differential import vault
from caveau.tests.differential.intended_vault import ALL, VAULT
from caveau.tests.differential.report import Report
from caveau.tests.differential.script import Case, load
from caveau.tests.differential.services import (
    api_variables,
    cluster_variables,
    needs_slow_service,
    postgresql_variables,
    rabbitmq_variables,
)
from caveau.tests.differential.sweep import sweep
from caveau.tests.support.postgresql import Cluster

pytestmark = [pytest.mark.peer, pytest.mark.slow, pytest.mark.timeout(1800)]

RECORDING = "VAULT_RECORD" in os.environ
MIN_AGREEMENT = 0.99


def _cases() -> list[Case]:
    return [*load(), *sweep(8)]


def _report(
    cases: Iterable[Case],
    recording: vault.Recording,
    record_property: Callable[[str, object], None],
    variables: dict[str, str],
) -> Report:
    report = Report(list(vault.replay(cases, recording, **variables)), ALL)
    report.unused = [row for row in report.unused if row in VAULT]
    record_property("report", f"{report.summary()}\n{report.table(limit=150)}")
    if path := os.environ.get("DIFFERENTIAL_REPORT"):
        Path(path).write_text(f"{report.summary()}\n{report.table()}\n")
    return report


@pytest.mark.parametrize("share", [7, pytest.param(1, marks=pytest.mark.long)])
def test_caveau_agrees_with_vault(
    record_property: Callable[[str, object], None],
    request: pytest.FixtureRequest,
    postgresql: Cluster,
    api: Api,
    share: int,
) -> None:
    """Compare one case in ``share``. Only the full comparison uses the services that are slow to start."""
    cases, recording = _cases(), vault.Recording.load()
    variables = postgresql_variables(postgresql) | api_variables(api)
    if RECORDING:
        share = 1
    elif new := [f"{case.area}: {case.name}" for case in cases if vault.digest(case) not in recording.responses]:
        pytest.fail(f"record Vault's responses, as tests/differential/vault.py says, to {new}")
    if share == 1:
        variables |= rabbitmq_variables(request.getfixturevalue("rabbitmq")) | cluster_variables(request)
        compared = cases
    else:
        compared = [case for case in cases if not needs_slow_service(case)][::share]
    report = _report(compared, recording, record_property, variables)
    if RECORDING:
        recording.save(cases)
    assert report.agreeing_in_values >= MIN_AGREEMENT
    assert share > 1 or not report.unused
