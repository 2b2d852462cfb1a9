"""``debug``: the contents of the bundle, and how missing data is reported."""

import json
import stat
import tarfile

import pytest
from caveau.cli.commands import debug
from caveau.tests.support.peers import REFUSING_ADDRESS

from ..stub import StubResponse, serving

SHORT = ("-duration=0s", "-interval=0s", "-metrics-interval=0s")


@pytest.fixture(autouse=True)
def _no_minimum_interval(monkeypatch):
    monkeypatch.setattr(debug, "_MIN_PERIOD_NS", 0)


def test_a_compressed_bundle(caveau, tmp_path):
    output = tmp_path / "found.tar.gz"
    with serving(StubResponse(200, {"Gauges": []})) as stub:
        result = caveau(
            "debug", f"-address={stub.address}", f"-output={output}", "-target=metrics", "-target=pprof", *SHORT
        )
    assert (result.code, result.out.splitlines()[-1]) == (0, f"Success! Bundle written to: {output}")
    assert stat.S_IMODE(output.stat().st_mode) == 0o600
    with tarfile.open(output) as archive:
        files = {member.name: archive.extractfile(member).read() for member in archive.getmembers()}
    index = json.loads(files["found/index.json"])
    assert index["output"].pop("files") == ["metrics.json"]
    ((directory, profiles),) = index["output"].items()
    assert profiles["files"] == ["goroutine.txt", "heap.txt"]
    assert profiles["timestamp"].translate({ord(":"): "-"}) == directory
    assert files.keys() == {
        f"found/{name}"
        for name in ("index.json", "metrics.json", f"{directory}/goroutine.txt", f"{directory}/heap.txt")
    }
    (entry,) = json.loads(files["found/metrics.json"])
    assert entry == {"Gauges": [], "timestamp": entry["timestamp"]}
    assert (index["targets"], index["errors"], index["vault_address"]) == (["metrics", "pprof"], [], stub.address)


def test_a_directory_and_the_log(caveau, tmp_path):
    output = tmp_path / "found"
    with serving(StubResponse(200, {"a": 1})) as stub:
        result = caveau("debug", f"-address={stub.address}", f"-output={output}", "-compress=false", *SHORT)
    assert result.code == 0
    assert {path.name for path in output.iterdir() if path.is_file()} == {
        "caveau.log", "config.json", "host_info.json", "index.json", "metrics.json", "requests.json",
        "server_status.json",
    }  # fmt: skip
    ((status,), (config,)) = (json.loads((output / name).read_text()) for name in ("server_status.json", "config.json"))
    assert (status.keys(), config["config"]) == ({"health", "seal", "timestamp"}, {"a": 1})
    assert stat.S_IMODE(output.stat().st_mode) == 0o700
    assert "/v1/sys/monitor?log_format=standard&log_level=trace" in [request.path for request in stub.requests]


def test_failed_requests_are_reported(caveau, tmp_path):
    output = tmp_path / "found"
    with serving(
        StubResponse(200, {"initialized": True}), StubResponse(403, {"errors": ["permission denied"]})
    ) as stub:
        result = caveau(
            "debug", f"-address={stub.address}", f"-output={output}", "-compress=false", "-target=host", *SHORT
        )
    assert (result.code, "1 requests failed" in result.out) == (0, True)
    (error,) = json.loads((output / "index.json").read_text())["errors"]
    assert "permission denied" in error["error"]


@pytest.mark.parametrize(
    ("argument", "message"), [("-target=nope", "-target contains no valid targets"), ("-output=.", ". already exists")]
)
def test_usage_errors(caveau, argument, message):
    result = caveau("debug", argument, "-compress=false", *SHORT)
    assert (result.code, message in result.err) == (1, True)


def test_targets_can_be_comma_separated(caveau, tmp_path):
    output = tmp_path / "found"
    with serving(StubResponse(200, {"initialized": True}), StubResponse(200, {"data": {"cpu": []}})) as stub:
        result = caveau(
            "debug", f"-address={stub.address}", f"-output={output}", "-compress=false", "-target=host,nope", *SHORT
        )
    assert result.code == 0
    assert "-target: nope ignored; use config, host, " in result.err


def test_short_intervals_are_raised_to_the_minimum(caveau, monkeypatch):
    monkeypatch.undo()
    result = caveau("debug", f"-address=http://{REFUSING_ADDRESS}", "-interval=1s")
    assert "-interval was raised to the minimum of 5s" in result.err
    assert "-duration" not in result.err


def test_no_server(caveau, tmp_path):
    result = caveau("debug", f"-address=http://{REFUSING_ADDRESS}", f"-output={tmp_path}/x", *SHORT)
    assert (result.code, "connection refused" in result.err) == (2, True)
    assert not (tmp_path / "x.tar.gz").exists()
