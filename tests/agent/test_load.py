"""The configuration files of Vault's agent, in all their forms."""

import json
import re
from pathlib import Path

import pytest
from caveau.agent.command import PROXY, load_agent_config
from caveau.agent.config import FileTemplateConfig
from caveau.agent.load import load
from caveau.agent.methods import AppRole
from caveau.cli.flags import parse
from caveau.cli.help import accepted_flags
from caveau.server.config import ConfigError

SINK = {"type": "file", "config": {"path": "token"}}
CONFIG = {"role_id_file_path": "role-id"}
FORMS = {
    "labels.hcl": """
        auto_auth {
          method "approle" { config = { role_id_file_path = "role-id" } }
          sink "file" { config = { path = "token" } }
        }""",
    "types.hcl": """
        auto_auth {
          method {
            type = "approle"
            config { role_id_file_path = "role-id" }
          }
          sinks { sink { type = "file", config = { path = "token" } } }
        }""",
    "types.json": json.dumps({"auto_auth": {"method": {"type": "approle", "config": CONFIG}, "sink": [SINK]}}),
    "lists.json": json.dumps(
        {"auto_auth": {"method": [{"type": "approle", "config": CONFIG}], "sinks": [{"sink": SINK}]}}
    ),
    "labels.json": json.dumps(
        {"auto_auth": {"method": {"approle": {"config": CONFIG}}, "sink": {"file": {"config": {"path": "token"}}}}}
    ),
}


@pytest.mark.parametrize("name", FORMS)
def test_all_forms_of_a_block_mean_the_same(name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_text(FORMS[name])
    auth = load([str(tmp_path / name)]).auto_auth
    assert auth is not None
    assert isinstance(auth.method.method, AppRole)
    assert auth.method.method.role_id_file_path == "role-id"
    assert auth.method.mount_path == "auth/approle"
    assert [sink.path for sink in auth.sinks] == ["token"]


def test_a_proxy_can_have_the_configuration_of_an_agent(tmp_path: Path) -> None:
    template = 'exit_after_auth = true\ntemplate { contents = "x", destination = "y" }\n'
    (tmp_path / "agent.hcl").write_text(template + FORMS["labels.hcl"])
    config = load_agent_config([str(tmp_path)], parse(accepted_flags(PROXY), ["-exit-after-auth=false"])[0], "proxy")
    assert (config.templates, config.exit_after_auth) == ((), False)
    assert "ignored" in config.process.notices[0][1]


def test_several_files_are_merged(tmp_path: Path) -> None:
    (tmp_path / "1.hcl").write_text('pid_file = "pid"\nvault { address = "http://one" }' + FORMS["labels.hcl"])
    (tmp_path / "2.json").write_text('{"vault": {"address": "http://two", "retry": {"num_retries": -1}}}')
    config = load([str(tmp_path)])
    assert (config.process.pid_file, config.vault.address, config.vault.attempts) == ("pid", "http://two", 1)
    assert config.auto_auth is not None


INVALID_CONFIGS = {
    'disable_keep_alives = ["x"]': "agent.hcl:1: disable_keep_alives: 'x' must be auto-auth, caching, proxying or temp",
    "cache { use_auto_auth_token = true }\napi_proxy { use_auto_auth_token = true }": "remove it from cache",
    'listener "tcp" { tls_acme_domains = ["a.example"] }': "ACME is only supported on servers",
    'listener "tcp" { role = "login" }': '"login" is only supported on servers',
    'cache { persist "file" { path = "p" } }': 'persist "file": must be "kubernetes"',
    'cache { persist "kubernetes" { } }': "persist needs a path",
    "cache { }\n" + FORMS["labels.hcl"]: "a cache needs a listener or a template",
    "": "an auto_auth block or a listener block is required",
    'auto_auth { method "approle" { config = {} } }': 'method "approle" needs role_id_file_path',
    'auto_auth { method "jwt" { config = { path = "p" } } }': 'agent.hcl:1: method "jwt" needs role in its config',
    'auto_auth { method "ldap" { } }': 'method "ldap" needs username in its config\n.* needs password_file_path',
    'auto_auth { method "aws" { config = { type = "ec2", role = "r" } } }': "needs the address of the metadata service",
    'auto_auth { method "azure" { } }': 'method "azure" needs the address .* or AZURE_POD_IDENTITY_AUTHORITY_HOST',
    'auto_auth { method "gcp" { config = { type = "gce", role = "r" } } }': "only contacts configured addresses",
    'auto_auth { method "kerberos" { } }': 'method "kerberos": the server does not support this auth method',
    'auto_auth { method "nonsense" { } }': 'agent.hcl:1: method "nonsense": must be one of approle',
    "auto_auth { }": "auto_auth needs exactly one method block",
    "auto_auth { method { } }": "method needs a type",
    "auto_auth {\nmethod = 1 }": "agent.hcl:2: method must be a block",
    'auto_auth {\n method "jwt" {\n wrap_ttl = "x" } }': "agent.hcl:3: wrap_ttl: invalid duration",
    'auto_auth { sink "file" { dh_type = "curve25519" } }': "dh_type and dh_path must be set together",
    'auto_auth { sink "file" { config = { path = "t", mode = "rw" } } }': "permissions must be octal digits",
    'auto_auth { sink "inmem" { } }': 'sink "inmem": must be "file"',
    "auto_auth {": "expected",
}


@pytest.mark.parametrize("text", INVALID_CONFIGS)
def test_configuration_errors_report_the_location_and_the_reason(text: str, tmp_path: Path) -> None:
    (tmp_path / "agent.hcl").write_text(text)
    with pytest.raises(ConfigError) as caught:
        load([str(tmp_path / "agent.hcl")])
    assert re.search(INVALID_CONFIGS[text], str(caught.value)), str(caught.value)


def test_unknown_directives_are_warned_about(tmp_path: Path) -> None:
    (tmp_path / "agent.hcl").write_text('vault { adress = "x" }\n' + FORMS["labels.hcl"])
    _, notice = load([str(tmp_path / "agent.hcl")]).process.notices[0]
    assert notice.endswith('agent.hcl:1: unknown directive "adress" in vault; did you mean "address"?')


def test_ignored_settings_are_reported_with_the_reason(tmp_path: Path) -> None:
    (tmp_path / "agent.hcl").write_text(
        """
        template_config { max_connections_per_host = 10 }
        telemetry {
          usage_gauge_period = "1m"
          statsd_address     = "127.0.0.1:8125"
          metrics_prefix     = "shop"
        }"""
        + FORMS["labels.hcl"]
    )
    config = load([str(tmp_path / "agent.hcl")])
    assert config.telemetry.metrics_prefix == "shop"
    texts = [text.partition(": ")[2] for _, text in config.process.notices]
    assert [text.partition(":")[0] for text in texts] == [
        "max_connections_per_host", "usage_gauge_period", "statsd_address",
    ]  # fmt: skip


def test_a_render_interval_of_0_uses_the_default(tmp_path: Path) -> None:
    (tmp_path / "agent.hcl").write_text(
        'template_config { static_secret_render_interval = "0s" }' + FORMS["labels.hcl"]
    )
    assert load([str(tmp_path / "agent.hcl")]).template_config.static_secret_render_interval == 300


def load_templates(tmp_path: Path, *bodies: str) -> tuple[FileTemplateConfig, ...]:
    blocks = "".join(f'template {{ contents = "x"\n destination = "y"\n{body} }}\n' for body in bodies)
    (tmp_path / "agent.hcl").write_text(FORMS["labels.hcl"] + blocks)
    return load([str(tmp_path / "agent.hcl")]).templates


def test_settings_of_templates_have_the_forms_of_vault(tmp_path: Path) -> None:
    text, list_, waits, waiting = load_templates(
        tmp_path,
        'command = "kill -HUP $(cat pid)"\nperms = "0600"\nwait = "2s"',
        'exec { command = ["a", "b c"]\ntimeout = "5s" }\nperms = 0600\nuid = 1000',
        'wait = "2s:3s"\ncommand = "program"\nperms = 600',
        'wait { min = "2s"\nmax = "10s" }',
    )
    assert text.command == ("/bin/sh", "-c", "kill -HUP $(cat pid)")
    assert (list_.command, list_.command_timeout, list_.user) == (("a", "b c"), 5.0, "1000")
    assert text.perms == list_.perms == waits.perms == 0o600
    assert [template.wait for template in (text, waits, waiting)] == [(2.0, 8.0), (2.0, 3.0), (2.0, 10.0)]
    assert waits.command == ("program",)


@pytest.mark.parametrize(("body", "problem"), [
    ("nonsense = 1", 'unknown directive "nonsense" in template'),
    ('source = "z"', "either source or contents"),
    ("command = 5", "with the command and its arguments"),
    ("wait = 5", "must be a duration or a range"),
    ('perms = "rw"', "octal digits"),
])  # fmt: skip
def test_an_invalid_template_block_is_rejected(body: str, problem: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=problem):
        load_templates(tmp_path, body)


def test_files_with_a_byte_order_mark_and_windows_line_ends_are_read(tmp_path: Path) -> None:
    text = "\ufeff" + FORMS["labels.hcl"].replace("\n", "\r\n")
    (tmp_path / "agent.hcl").write_text(text, newline="")
    assert load([str(tmp_path / "agent.hcl")]).auto_auth is not None


def test_an_invalid_cache_setting_is_rejected(tmp_path: Path) -> None:
    file = tmp_path / "agent.hcl"
    file.write_text("""
        cache {
          disable_caching_dynamic_secrets = "ture"
          static_secret_token_capability_refresh_behavior = "pesimistic"
        }
        listener "tcp" { tls_disable = true }""")
    with pytest.raises(ConfigError, match=r"(?s)agent.hcl:3: disable_caching_dynamic.*agent.hcl:4: static_secret"):
        load([str(file)])
