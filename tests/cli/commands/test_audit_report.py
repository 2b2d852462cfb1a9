"""``caveau audit report`` on files and on standard input."""

from __future__ import annotations

import json

import pytest
from caveau.tests.server.audit.anomalies.entries import START, line


def test_the_readers_of_a_secret_are_listed(caveau, tmp_path):
    (tmp_path / "log").write_bytes(line() + line(START + 60, "userpass-bob", remote_address="10.0.0.2") + b"torn")
    result = caveau("audit", "report", "-path=secret/x", str(tmp_path / "log"))
    assert result.code == 0
    assert [row.split() for row in result.out.splitlines()[2:]] == [
        ["2025-06-15T15:07:40Z", "userpass-bob", "10.0.0.2", "1"],
        ["2025-06-15T15:06:40Z", "userpass-alice", "10.0.0.1", "1"],
    ]
    assert f"{tmp_path / 'log'}:3: no JSON" in result.err
    result = caveau("audit", "report", "-format=json", "-path=/v1/secret/x", "-", stdin=line())
    assert json.loads(result.out)["readers"][0]["identity"] == "userpass-alice"


def test_a_report_without_readers_states_when_the_log_starts(caveau):
    """The log may have been enabled only recently, and a path without its mount matches nothing."""
    for path, suffix in {"secret/y": "", "y": " The path of a secret begins with its mount"}.items():
        result = caveau("audit", "report", f"-path={path}", "-", stdin=line(START + 60) + line())
        assert result.out.startswith(
            f"Nobody has read {path} since the start of the log (2025-06-15T15:06:40Z).{suffix}"
        )


def test_unusual_requests_are_listed(caveau):
    usual = [line(START + hour * 3600 + n, path=f"secret/data/{n}") for hour in range(80) for n in range(3)]
    log = b"".join([*usual, line(START + 80 * 3600, path="secret/data/payments")])
    result = caveau("audit", "report", "-", stdin=log)
    assert result.out.splitlines()[2].endswith(
        "read secret/data/payments for the first time, after reading only 3 others since 2025-06-15"
    )
    findings = json.loads(caveau("audit", "report", "-format=json", "-", stdin=log).out)["findings"]
    assert [(finding["kind"], finding["identity"]) for finding in findings] == [("path", "userpass-alice")]
    result = caveau("audit", "report", "-learning-period=100h", "-", stdin=log)
    assert result.out == "No anomalies found in 241 entries.\n"


@pytest.mark.parametrize("content", [b"", b"not a log\n"])
def test_input_that_is_not_an_audit_log_is_reported(caveau, content):
    result = caveau("audit", "report", "-", stdin=content)
    assert result.code == 1
    assert "No audit entries found." in result.err
