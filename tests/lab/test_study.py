"""Real nodes behind slow links."""

import pytest
from caveau.lab.commit import latency_breakdown, typical_commit
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.prediction import quantile
from caveau.lab.study import QUICK, Effort, study
from caveau.lab.table import study_rows


@pytest.mark.slow
async def test_three_nodes_behind_links(tmp_path):
    steps: list[str] = []
    findings = await study(
        parse_experiment("rtt = 20ms\ndisk-delay = 10ms"), tmp_path, steps.append, Effort(0.5, 10, 1)
    )
    alone = findings.loads[0]
    assert min(alone.latencies) >= 0.02
    parts = latency_breakdown(typical_commit(alone.commits), findings.ping)
    assert parts.network + parts.disk >= 0.03  # a busy machine blurs the boundary between them
    assert min(parts.network, parts.disk) >= 0.008
    assert [forecast.loss for forecast in findings.forecasts] == [0.0, 0.01]
    assert all(quantile(forecast.predicted, 0.5) >= 0.03 for forecast in findings.forecasts)
    assert list(findings.waits) == [
        "no failure", "1 % packet loss", "a follower dies", "the leader dies",
    ]  # fmt: skip
    assert findings.waits["the leader dies"] > 0.1  # the minimum time that followers wait
    assert set(findings.slow) == {"follower", "leader"}
    assert findings.loads[-1].shared > 8 > findings.loads[0].shared
    assert {load.label.split()[1] for load in findings.fixed_rates} == {"random"}
    assert {row["rate"] for row in study_rows(findings)} == {0, *(load.fixed_rate for load in findings.fixed_rates)}
    rows = list(study_rows(findings))
    assert {(row["writers"], row["slow_disk"]) for row in rows} == {
        (1, ""), (8, ""), (64, ""), (1, "leader"), (1, "follower"),
    }  # fmt: skip
    assert steps
    assert list(tmp_path.iterdir()) == []


async def test_a_failed_study_leaves_no_files(tmp_path, monkeypatch):
    monkeypatch.setattr("caveau.lab.hosts.python_command", lambda *_: ["false"])
    with pytest.raises((RuntimeError, OSError)):
        await study(parse_experiment("nodes = 1"), tmp_path, lambda _: None, QUICK)
    assert list(tmp_path.iterdir()) == []
