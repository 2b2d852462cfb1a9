"""The JSON and Prometheus formats of ``sys/metrics``, and how the configuration affects them."""

import pytest
from caveau.framework.metrics import Metrics, value
from caveau.server.config.model import TelemetryConfig
from caveau.server.telemetry.exposition import Naming, as_json, as_prometheus, collect
from prometheus_client.parser import text_string_to_metric_families

NO_HOSTNAME = TelemetryConfig(disable_hostname=True)


@pytest.fixture
def metrics():
    registry = Metrics()
    registry.count("token.creation", 2, auth_method="userpass")
    registry.timing("route.read.kv-v2-").observe(0.004)
    registry.gauge("core.unsealed", lambda: 1.0, cluster="c")
    return registry


def render_json(metrics, config=NO_HOSTNAME, now=1_700_000_007.0):
    metrics.gauges("memory", lambda: [value("runtime.sys_bytes", 5)])
    return as_json(collect(metrics, Naming(config, "box-1"), now))


def families(metrics, config=NO_HOSTNAME):
    """Return the metrics in Prometheus text format, and the parsed metric families by name."""
    text = as_prometheus(collect(metrics, Naming(config, "box-1"), 0.0)).decode()
    return text, {family.name: family for family in text_string_to_metric_families(text)}


def test_json_has_gauges_counters_and_samples(metrics):
    output = render_json(metrics)
    assert output["Timestamp"] == "2023-11-14 22:13:20 +0000 UTC"
    assert output["Gauges"] == [
        {"Name": "vault.core.unsealed", "Value": 1.0, "Labels": {"cluster": "c"}},
        {"Name": "vault.runtime.sys_bytes", "Value": 5, "Labels": {}},
    ]
    assert output["Points"] == []
    (counter,) = output["Counters"]
    assert counter == {
        "Name": "vault.token.creation", "Count": 2, "Rate": 0.2, "Sum": 2.0, "Min": 1.0, "Max": 1.0, "Mean": 1.0,
        "Stddev": 0.0, "Labels": {"auth_method": "userpass"},
    }  # fmt: skip
    (sample,) = output["Samples"]
    assert (sample["Name"], sample["Count"], sample["Max"]) == ("vault.route.read.kv-v2-", 1, 4.0)  # milliseconds


def test_json_covers_the_last_complete_interval(metrics):
    metrics.end_interval(1_700_000_010.0)
    output = render_json(metrics, now=1_700_000_013.0)
    assert output["Timestamp"] == "2023-11-14 22:13:20 +0000 UTC"
    assert len(output["Counters"]) == len(output["Samples"]) == 1
    metrics.end_interval(1_700_000_020.0)
    output = render_json(metrics, now=1_700_000_023.0)
    assert (output["Counters"], output["Samples"]) == ([], [])
    assert len(output["Gauges"]) == 2


def test_prometheus_text_is_read_by_prometheus_own_parser(metrics):
    text, output = families(metrics)
    assert output["vault_core_unsealed"].samples[0].labels == {"cluster": "c"}
    assert '# TYPE vault_token_creation counter\nvault_token_creation{auth_method="userpass"} 2.0\n' in text
    timing = {(s.name, s.labels.get("quantile")): s.value for s in output["vault_route_read_kv_v2_"].samples}
    assert output["vault_route_read_kv_v2_"].type == "summary"
    assert timing == {
        ("vault_route_read_kv_v2_", "0.5"): 4.0,
        ("vault_route_read_kv_v2_", "0.9"): 4.0,
        ("vault_route_read_kv_v2_", "0.99"): 4.0,
        ("vault_route_read_kv_v2__sum", None): 4.0,
        ("vault_route_read_kv_v2__count", None): 1.0,
    }
    assert {"process_resident_memory_bytes", "process_open_fds", "python_info"} <= output.keys()


def test_durations_that_were_never_measured_are_left_out(metrics):
    metrics.timing("core.handle_login_request")
    assert "vault_core_handle_login_request" not in families(metrics)[1]


def test_labels_cannot_break_out_of_their_line(metrics):
    metrics.count("x", path='a"} 1\nevil 1')
    text, output = families(metrics)
    assert "\nevil" not in text
    assert output["vault_x"].samples[0].labels == {"path": 'a"} 1\nevil 1'}


def test_gauges_carry_the_host_name_by_default(metrics):
    names = [gauge["Name"] for gauge in render_json(metrics, TelemetryConfig())["Gauges"]]
    assert names == ["vault.box-1.core.unsealed", "vault.box-1.runtime.sys_bytes"]
    assert "vault_box_1_core_unsealed" in families(metrics, TelemetryConfig())[1]


def test_the_host_name_as_a_label(metrics):
    config = TelemetryConfig(disable_hostname=True, enable_hostname_label=True)
    assert render_json(metrics, config)["Counters"][0]["Labels"] == {"auth_method": "userpass", "host": "box-1"}


def test_another_prefix(metrics):
    config = TelemetryConfig(disable_hostname=True, metrics_prefix="caveau")
    assert render_json(metrics, config)["Counters"][0]["Name"] == "caveau.token.creation"


@pytest.mark.parametrize(
    ("default", "rules", "names"),
    [
        (True, ("-vault.token",), ["vault.route.read.kv-v2-"]),
        (False, ("+vault.token",), ["vault.token.creation"]),
        (True, ("-vault.token", "+vault.token.creation"), ["vault.token.creation", "vault.route.read.kv-v2-"]),
        (False, (), []),
    ],
)
def test_the_longest_prefix_decides_what_is_left_out(metrics, default, rules, names):
    config = TelemetryConfig(disable_hostname=True, filter_default=default, prefix_filter=rules)
    output = render_json(metrics, config)
    assert [metric["Name"] for metric in (*output["Counters"], *output["Samples"])] == names


def test_metrics_that_vault_alerts_rely_on(metrics):
    """Alerts written for Vault rely on a count that exists before the first leadership loss, and on equal counts of
    created and stored tokens.
    """
    lost, created = metrics.timing("core.leadership_lost"), metrics.timing("token.create")
    created.observe(0.001)
    _, output = families(metrics)
    samples = {sample.name: sample.value for family in output.values() for sample in family.samples}
    assert samples["vault_core_leadership_lost_count"] == 0
    assert samples["vault_token_create_count"] - samples["vault_token_store_count"] == 0
    lost.observe(60.0)
    _, output = families(metrics)
    assert {sample.value for sample in output["vault_core_leadership_lost"].samples} == {60_000.0, 1.0}
