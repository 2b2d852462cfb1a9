"""Parsing of the usual spellings of configuration values."""

from ipaddress import ip_network

import pytest
from caveau.common.formats.hcl import parse
from caveau.server.config import values


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [
        ("TEXT", '"blue"', "blue"),
        ("TEXT", "1000", "1000"),
        ("ADDRESS", '"https://vault:8200"', "https://vault:8200"),
        ("FLAG", "true", True),
        ("FLAG", "1", True),
        ("FLAG", '"1"', True),
        ("FLAG", '"true"', True),
        ("FLAG", "false", False),
        ("FLAG", '"false"', False),
        ("SECONDS", "9", 9.0),
        ("SECONDS", '"3s"', 3.0),
        ("SECONDS", '"500ms"', 0.5),
        ("SECONDS", '"1h30m"', 5400.0),
        ("SECONDS", '"7d"', 604800.0),
        ("PERIOD", '"none"', "none"),
        ("PERIOD", '"10m"', "10m"),
        ("INTEGER", "-1", -1),
        ("NATURAL", "100", 100),
        ("NATURAL", '"4096"', 4096),
        ("BYTES", "9", 9),
        ("BYTES", '"-1"', -1),
        ("BYTES", '"1KiB"', 1024),
        ("POSITIVE_BYTES", '"1048576"', 1048576),
        ("POSITIVE_BYTES", '"10MB"', 10_000_000),
        ("POSITIVE_BYTES", '"10 MiB"', 10 << 20),
        ("POSITIVE_BYTES", '"1g"', 1_000_000_000),
        ("OCTAL", '"0640"', 0o640),
        ("OCTAL", "0640", 0o640),
        ("OCTAL", "640", 0o640),
        ("STRINGS", '"TLS_A, TLS_B"', ("TLS_A", "TLS_B")),
        ("STRINGS", '["team", "ops/eu"]', ("team", "ops/eu")),
        ("NETWORKS", '["10.0.0.0/8", "::1"]', (ip_network("10.0.0.0/8"), ip_network("::1/128"))),
        ("NETWORKS", '"127.0.0.1:8200, [::1]:1"', (ip_network("127.0.0.1"), ip_network("::1"))),
        ("TLS_VERSION", '"tls12"', "tls12"),
        ("TLS_VERSION", '"TLS12"', "tls12"),
        ("TLS_VERSION", '"TLSv1.2"', "tls12"),
        ("TLS_VERSION", '"1.2"', "tls12"),
        ("CERT_DECODERS", '["URL", "PEM"]', ("URL", "PEM")),
        ("CERT_DECODERS", '"url,der"', ("URL", "DER")),
        (
            "RESPONSE_HEADERS",
            '{ "default" = { "X-A" = ["1", "2"] } "2xx" = { "X-B" = "3" } }',
            {"default": {"X-A": "1; 2"}, "2xx": {"X-B": "3"}},
        ),
        ("LOG_LEVEL", '"Warning"', "warn"),
        ("LOG_LEVEL", '"notice"', "info"),
        ("LOG_FORMAT", '"JSON"', "json"),
        ("COLLECTOR", '"http://127.0.0.1:4318"', "http://127.0.0.1:4318"),
    ],
)
def test_common_spellings_are_parsed(kind, text, value):
    [item] = parse(f"name = {text}").items
    parsed = getattr(values, kind).parse(item.value)
    assert (parsed, type(parsed) is bool) == (value, type(value) is bool)
