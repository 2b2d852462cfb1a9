"""No directive is parsed and then silently ignored."""

import re
from dataclasses import fields
from pathlib import Path

import caveau
import pytest
from caveau.server.config import (
    ListenerConfig,
    ServerConfig,
    StorageConfig,
    TelemetryConfig,
    ineffective,
    ineffective_directives,
)

ROOT = Path(caveau.__file__).parent
READERS = [
    *(file for file in (ROOT / "server").rglob("*.py") if file.parent.name != "config" and file.name != "host.py"),
    ROOT / "server/config/load.py",
    ROOT / "framework/formats/jsonlimits.py",
]


@pytest.mark.parametrize(
    ("config", "reasons"),
    [
        (ServerConfig, ineffective.SERVER),
        (ListenerConfig, ineffective.LISTENER),
        (TelemetryConfig, ineffective.TELEMETRY),
    ],
)
def test_each_directive_is_used_or_reported_as_having_no_effect(config, reasons):
    text = "\n".join(file.read_text() for file in READERS)
    unread = {field.name for field in fields(config) if not re.search(rf"[.\"]{field.name}\b", text)}
    # These are read through idle_seconds, needs_token and allows_server_credentials.
    indirect = {"http_idle_timeout", "enable_unauthenticated_access", "namespaces_with_server_credentials"}
    assert unread - set(reasons) <= {"from_files", *indirect}
    assert set(reasons) <= {field.name for field in fields(config)}


def test_directives_without_effect_are_logged_with_the_reason():
    listener = ListenerConfig(origin="f:3", cluster_address="127.0.0.1:8201")
    config = ServerConfig(
        sources=("f",), listeners=(listener,), disable_clustering=True, ha_storage=StorageConfig(type="inmem")
    )
    assert list(ineffective_directives(config)) == [
        ("warn", "f: ha_storage has no effect: a separate HA storage backend is not used; nothing is stored in it"),
        ("debug", "f: disable_clustering has no effect: this node is not part of a cluster"),
        ("debug", "f:3: cluster_address has no effect: this node is not part of a cluster"),
    ]
    assert list(ineffective_directives(ServerConfig(listeners=(ListenerConfig(),)))) == []


def test_worker_processes_with_tracing_cause_a_warning():
    config = ServerConfig(sources=("f",), worker_processes=1, telemetry=TelemetryConfig(otlp_endpoint="http://a"))
    message = "f: worker_processes has no effect: otlp_endpoint enables tracing, which worker processes do not support"
    assert ("warn", message) in list(ineffective_directives(config))


@pytest.mark.parametrize(("depth", "told"), [(500, False), (501, True), (1, False), (0, False), (-1, True)])
def test_a_json_depth_above_the_maximum_causes_a_warning(depth, told):
    config = ServerConfig(listeners=(ListenerConfig(origin="f:3", max_json_depth=depth),))
    lines = [("warn", f"f:3: max_json_depth = {depth} is treated as 500, which is the maximum")]
    assert list(ineffective_directives(config)) == (lines if told else [])


@pytest.mark.parametrize(
    ("address", "told"), [("10.0.0.5:8200", True), ("https://", True), ("https://a.b:8200", False)]
)
def test_an_api_addr_that_clients_cannot_use_causes_a_warning(address, told):
    """Such a server has always been able to start, so this is only a warning."""
    warnings = [text for level, text in ineffective_directives(ServerConfig(api_addr=address)) if level == "warn"]
    assert any("use https://HOST:PORT" in text for text in warnings) == told


def test_a_misspelt_operation_of_key_shares_causes_a_warning():
    config = ServerConfig(sources=("f",), enable_unauthenticated_access=("rekey", "generate_root"))
    message = (
        "f: enable_unauthenticated_access: 'generate_root' is unknown and has no effect: valid values "
        "are rekey and generate-root"
    )
    assert [text for level, text in ineffective_directives(config) if level == "warn"] == [message]
