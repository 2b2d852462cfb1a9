"""For every directive, its example is accepted and a value of the wrong type is rejected."""

from dataclasses import fields
from typing import Any

import orjson
import pytest
from caveau.server.config import ConfigError, ServerConfig, UserLockoutConfig
from caveau.server.config.decode import decode
from caveau.server.config.directives import as_json, directives, reloadable_settings, settings_from_json
from caveau.server.config.ignored_directives import LISTENER, SERVER, TELEMETRY
from caveau.tests.docs.settings import BLOCKS

FRAMES = {
    "server": "{}",
    "listener": 'listener "tcp" {{\n{}\n}}',
    "audit": 'audit "a" "b" {{\n{}\n}}',
    "user_lockout": 'user_lockout "all" {{\n{}\n}}',
    "anomaly_detection": "anomaly_detection {{\n{}\n}}",
    "notify": "notify {{\n{}\n}}",
    "apply": 'apply "a" {{\n{}\n}}',
    "service_registration": 'service_registration "kubernetes" {{\n{}\n}}',
    "telemetry": "telemetry {{\n{}\n}}",
}
DIRECTIVES = [(block, name) for block, cls in BLOCKS.items() for name in directives(cls)]


def decode_block(block: str, body: str) -> Any:
    """Decode a file that has ``body`` inside the given block, and return that block's configuration."""
    decoded = decode(FRAMES[block].format(body), "f")
    assert decoded["notices"] == ()
    match block:
        case "server":
            return ServerConfig(**decoded)
        case "user_lockout":
            return UserLockoutConfig(**decoded["user_lockouts"][0][1])
        case "service_registration":
            return decoded["registration"]
    value = decoded[{"listener": "listeners", "audit": "audits", "apply": "applied"}.get(block, block)]
    return value[0] if isinstance(value, tuple) else value


def example(block: str, name: str) -> str:
    """Return the lines that set a directive to its example value."""
    field, _ = directives(BLOCKS[block])[name]
    outer, dot, inner = name.rpartition(".")
    line = f"{inner} = {field.metadata['example'] or str(not field.default).lower()}"
    return f"{outer} {{\n{line}\n}}" if dot else line


@pytest.mark.parametrize(("block", "name"), DIRECTIVES, ids=[":".join(pair) for pair in DIRECTIVES])
def test_the_example_of_a_directive_sets_its_field_and_no_other(block, name):
    field, _ = directives(BLOCKS[block])[name]
    unset, config = decode_block(block, ""), decode_block(block, example(block, name))
    changed = {
        candidate.name
        for candidate in fields(config)
        if getattr(config, candidate.name) != getattr(unset, candidate.name)
    }
    assert changed == {field.name}
    if isinstance(field.default, str | int | float | tuple):
        assert type(getattr(config, field.name)) is type(field.default)


@pytest.mark.parametrize("block", ["server", "listener"])
def test_what_a_reload_changes_reaches_workers_unchanged(block):
    """The server sends reloaded settings to its workers as JSON."""
    names = [name for name, (field, _) in directives(BLOCKS[block]).items() if field.metadata["reloads"]]
    settings = reloadable_settings(decode_block(block, "\n".join(example(block, name) for name in names)))
    assert len(settings) == len(names) > 0
    sent = orjson.loads(orjson.dumps(settings, default=as_json))
    assert settings_from_json(BLOCKS[block], sent) == settings


def test_a_directive_that_vault_ignores_does_not_stop_the_server():
    name = "unauthenticated_in_flight_request_access"
    [(level, notice)] = decode(f'listener "tcp" {{\nprofiling {{\n{name} = true\n}}\n}}', "f")["notices"]
    assert level == "warn"
    assert "set unauthenticated_in_flight_requests_access in inflight_requests_logging" in notice


UNSUPPORTED = [
    *((name, level, "{}\n") for name, (level, _) in SERVER.items()),
    *((name, level, 'listener "tcp" {{\n{}\n}}') for name, (level, _) in LISTENER.items()),
    *((name, level, "telemetry {{\n{}\n}}") for name, (level, _) in TELEMETRY.items()),
]


@pytest.mark.parametrize(("name", "level", "frame"), UNSUPPORTED, ids=[name for name, _, _ in UNSUPPORTED])
def test_unsupported_directives_report_the_reason(name, level, frame):
    text = frame.format(f"{name} = true")
    if level == "error":
        with pytest.raises(ConfigError, match=rf"^f:\d: {name}: "):
            decode(text, "f")
    else:
        [(seen, notice)] = decode(text, "f")["notices"]
        assert seen == level
        assert name in notice


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('ui = "maybe"', "f:1: ui: cannot parse 'maybe' as bool"),
        ("ui = [true]", "f:1: ui: expected true or false, got array"),
        ('\n\nmax_lease_ttl = "soon"', "f:3: max_lease_ttl: invalid duration 'soon'"),
        ('max_lease_ttl = "-1h"', "f:1: max_lease_ttl: a duration cannot be negative"),
        ("api_addr = true", "f:1: api_addr: expected a string, got boolean"),
        ("api_addr { a = 1 }", "f:1: api_addr: expected a string, got a block"),
        ('cache_size = "lots"', "f:1: cache_size: cannot parse 'lots' as int"),
        ("cache_size = -1", "f:1: cache_size: cannot be negative"),
        ("cache_size = true", "f:1: cache_size: expected an integer, got boolean"),
        ('log_level = "loud"', "f:1: log_level: must be one of trace, debug, info, warn, error; got 'loud'"),
        ('pid_file_mode = "rw"', 'f:1: pid_file_mode: expected an octal file mode, such as "0600"'),
        ("pid_file_mode = 888", 'f:1: pid_file_mode: expected an octal file mode, such as "0600"'),
        ('max_total_request_size = "-1MB"', "f:1: max_total_request_size: cannot parse '-1MB' as int"),
        ('listener "tcp" {\n tls_max_version = "ssl3"\n}', "f:2: tls_max_version: must be tls12 or tls13"),
        ('listener "tcp" {\n x_forwarded_for_authorized_addrs = "vault"\n}', "f:2: x_forwarded_for_authorized_addrs: "),
        ('listener "tcp" {\n x_forwarded_for_hop_skips = -1\n}', "f:2: x_forwarded_for_hop_skips: cannot be negative"),
        ('listener "tcp" {\n x_forwarded_for_client_cert_decoders = "rot13"\n}', "'ROT13' is not one of URL, "),
        ('listener "tcp" {\n custom_response_headers { "20" = { "A" = "b" } }\n}', "'20' is not an HTTP status"),
        ('listener "tcp" {\n custom_response_headers { "200" = "b" }\n}', "'200' must be a map of header names"),
        (
            'listener "tcp" {\n custom_response_headers { "200" = { "A" = "b\\r\\nC: d" } }\n}',
            "a header value cannot contain control characters",
        ),
        ('listener "tcp" {\n custom_response_headers { "200" = { "A B" = "b" } }\n}', "'A B' is not a valid "
        "HTTP header name"),
        ('telemetry {\n usage_gauge_period = "often"\n}', "f:2: usage_gauge_period: invalid duration 'often'"),
        ('telemetry {\n usage_gauge_period = "-1s"\n}', "f:2: usage_gauge_period: a duration cannot be negative"),
        ('telemetry {\n otlp_endpoint = "127.0.0.1:4318"\n}', "f:2: otlp_endpoint: expected the URL of a collector"),
        ('api_addr = "http://{{ GetPublicIp }}"', "f:1: api_addr: 'GetPublicIp' is not a function that can "
        "start a pipeline"),
        ('listener "http" {}', 'f:1: listener "http": must be "tcp" or "unix"'),
        ("listener = 3", 'f:1: listener must be a block: listener "TYPE" { ... }'),
        ("telemetry = 3", "f:1: telemetry must be a block: telemetry { ... }"),
        ('listener "tcp" {\n telemetry = true\n}', "f:2: telemetry must be a block"),
        ('ui = true\nui = false', "f:2: ui has two values; the first is on line 1"),
        ('storage "a" {}\nstorage "b" {}', "f:2: only one storage block is permitted in a file; another is on line 1"),
        ('storage "a" {}\nbackend "b" {}', "f:2: only one storage block is permitted in a file"),
        ("telemetry {}\ntelemetry {}", "f:2: only one telemetry block is permitted in a file"),
        ('user_lockout "github" {}', 'user_lockout "github": must be one of all, userpass, ldap, approle, '),
        ("ui = ", "f:1: expected a value, found the end"),
    ],
)  # fmt: skip
def test_invalid_values_are_reported_with_their_location(text, message):
    with pytest.raises(ConfigError) as error:
        decode(text, "f")
    assert message in str(error.value)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("max_lease_tt1 = 3", 'f:1: unknown directive "max_lease_tt1"; did you mean "max_lease_ttl"?'),
        ('listner "tcp" {}', 'f:1: unknown directive "listner"; did you mean "listener"?'),
        ('seals "static" {}', 'f:1: unknown directive "seals"; did you mean "seal"?'),
        (
            'listener "tcp" {\n\n tls_require_client_cert = true\n}',
            'f:3: unknown directive "tls_require_client_cert" in listener "tcp"; '
            'did you mean "tls_require_and_verify_client_cert"?',
        ),
        ('audit "file" "a" {\n option { x = 1 }\n}', 'in audit; did you mean "options"?'),
    ],
)
def test_misspelt_directives_that_protect_the_server_are_errors(text, message):
    with pytest.raises(ConfigError) as error:
        decode(text, "f")
    assert message in str(error.value)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("disable_mloc = true", 'f:1: unknown directive "disable_mloc"; did you mean "disable_mlock"?'),
        ("qqq = 1", 'f:1: unknown directive "qqq"'),
        ('listener "tcp" {\n tls_handshake_timeout = "10s"\n}', 'f:2: unknown directive "tls_handshake_timeout" in'),
        ("telemetry {\n disable_hostnam = true\n}", 'f:2: unknown directive "disable_hostnam" in telemetry; did'),
        ('plugin "auth" "ldap" {}', "f:1: plugin: auth methods and secrets engines such as ldap are built in"),
        ("ui = true\nui = true", "f:2: ui is given twice; the first is on line 1"),
    ],
)
def test_what_vault_ignores_is_ignored_with_a_warning(text, message):
    [(level, notice)] = decode(text, "f")["notices"]
    assert level == "warn"
    assert notice.startswith(message)


@pytest.mark.parametrize("text", [
    'chroot_namespace = "team"',
    "x_forwarded_for_client_cert_keep_unauthorized = true",
])  # fmt: skip
def test_unsupported_security_directives_are_errors(text):
    with pytest.raises(ConfigError, match=f"f:2: {text.split()[0]}: "):
        decode(f'listener "tcp" {{\n {text}\n}}', "f")


@pytest.mark.parametrize("value", ["false", "{}", "[[]]"])
def test_an_invalid_value_does_not_open_generate_root_and_rekey(value):
    with pytest.raises(ConfigError, match="f:1: enable_unauthenticated_access: "):
        decode(f"enable_unauthenticated_access = {value}", "f")


def test_an_invalid_value_does_not_switch_a_restriction_off():
    with pytest.raises(ConfigError, match="f:2: disable_replication_status_endpoints: "):
        decode('listener "tcp" {\n disable_replication_status_endpoints = "ture"\n}', "f")


def test_an_unsupported_directive_can_be_switched_off():
    assert decode('listener "tcp" {\n chroot_namespace = ""\n}', "f")["listeners"]


def test_names_of_directives_can_have_capitals():
    document = decode('UI = true\nListener "tcp" {\n TLS_Disable = true\n}', "f")
    assert document["ui"]
    assert document["listeners"][0].tls_disable


@pytest.mark.parametrize("name", ["seal", "hsm", "kms"])
def test_a_seal_has_three_names(name):
    [seal] = decode(f'{name} "transit" {{\n address = "http://127.0.0.1:8200"\n}}', "f")["seals"]
    assert (seal.type, seal.options) == ("transit", {"address": "http://127.0.0.1:8200"})


def test_all_problems_are_reported_together():
    with pytest.raises(ConfigError) as error:
        decode('ui = "x"\ncache_size = "x"\nlistener "tcp" {\n adress = "a"\n}', "f")
    assert [text.partition(" ")[0] for text in error.value.problems] == ["f:1:", "f:2:", "f:4:"]


def test_reserved_headers_are_dropped_from_custom_response_headers():
    headers = '{ "200" = { "A" = "b" "X-Vault-Index" = "c" } }'
    document = decode(f'listener "tcp" {{\n custom_response_headers {headers}\n}}', "f")
    assert document["listeners"][0].response_headers(200) == {"A": "b"}
    [notice] = document["notices"]
    assert notice == (
        "warn",
        "f:1: custom_response_headers: X-Vault-Index is ignored, because the prefix x-vault- is reserved "
        "for the server",
    )
