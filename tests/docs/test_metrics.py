"""The generated list of metrics agrees with what a server exports."""

import orjson
import pytest
from caveau.scripts.site_metrics import described_metrics, has_name
from caveau.server.config.model import TelemetryConfig
from caveau.server.sys import usage
from caveau.tests.server.harness import Server


@pytest.fixture
def listed():
    return described_metrics()


@pytest.mark.slow
async def test_exported_metrics_are_listed_with_their_type_and_labels(listed):
    telemetry = TelemetryConfig(disable_hostname=True, add_lease_metrics_namespace_labels=True)
    server = await Server(telemetry=telemetry).start(("kv-v2",))
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/u", {"password": "p", "token_ttl": "1h"})
    await server.call("update", "auth/userpass/login/u", {"password": "p"}, token="")
    gauges = await usage.measure(server.core.namespaces)
    server.core.metrics.gauges("usage", lambda: gauges)
    exported = orjson.loads((await server.call("read", "sys/metrics")).body)
    for section, kind in ("Samples", "summary"), ("Counters", "counter"), ("Gauges", "gauge"):
        assert exported[section]
        for series in exported[section]:
            name = series["Name"].removeprefix("vault.")
            rows = [(metric.type, metric.labels) for metric in listed if has_name(name, metric.name)]
            assert rows == [(kind, set(series["Labels"]))], name
