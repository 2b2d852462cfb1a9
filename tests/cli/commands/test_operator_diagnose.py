"""``operator diagnose`` and ``operator validate-config``: output and exit codes."""

import json

import pytest

SKIP_FLAGS = ("-skip=listener", "-skip=storage")  # avoids warnings about missing TLS and a temporarily slow disk


@pytest.fixture
def config(tmp_path):
    (tmp_path / "data").mkdir(mode=0o700)
    file = tmp_path / "server.hcl"
    file.write_text(
        f'storage "sqlite" {{ path = "{tmp_path}/data" }}\n'
        'listener "tcp" {\n address = "127.0.0.1:0"\n tls_disable = true\n}\napi_addr = "http://127.0.0.1:8200"\n'
    )
    return file


def test_warnings(caveau, config):
    result = caveau("operator", "diagnose", f"-config={config}")
    assert result.code == 2
    lines = result.out.splitlines()
    assert lines[0].startswith("Caveau v")
    assert lines[2:5] == ["Results:", "[ warning ] Vault Diagnose", "  [ success ] Check Operating System"]
    assert "  [ warning ] Start Listeners" in lines


def test_json(caveau, config):
    result = caveau("operator", "diagnose", f"-config={config}", *SKIP_FLAGS, "-format=json")
    report = json.loads(result.out)
    assert (result.code, report["name"], report["status"]) == (0, "Vault Diagnose", "ok")
    assert {"time", "name", "status", "Advice"} <= report["children"][0].keys()


def test_failures(caveau, config, tmp_path):
    config.write_text(config.read_text().replace("tls_disable = true", 'tls_cert_file = "/no"\n tls_key_file = "/no"'))
    assert caveau("operator", "diagnose", f"-config={config}").code == 1
    assert caveau("operator", "diagnose", f"-config={tmp_path}/nope.hcl").code == 4
    missing = caveau("operator", "diagnose")
    assert (missing.code, missing.err) == (3, "Must specify a configuration file using -config.\n")


def test_unknown_checks_to_skip_are_ignored_with_a_warning(caveau, config):
    result = caveau("operator", "diagnose", f"-config={config}", "-skip=everything")
    assert "-skip: everything ignored; use listener, storage, autounseal\n" in result.err
    assert "Parse Configuration" in result.out


def test_the_configuration_may_come_from_the_environment(caveau, config, monkeypatch):
    monkeypatch.setenv("VAULT_CONFIG_PATH", str(config))
    assert caveau("operator", "diagnose", *SKIP_FLAGS).code == 0


def test_validate_config_looks_at_nothing_but_the_file(caveau, config):
    config.write_text(config.read_text().replace("/data", "/nowhere"))
    result = caveau("operator", "validate-config", f"-config={config}")
    assert (result.code, result.out.splitlines()[1:]) == (0, ["[ success ] Validate Config"])
    config.write_text(config.read_text() + "nonsense = 1\n")
    result = caveau("operator", "validate-config", f"-config={config}")
    assert result.code == 0
    assert "[ warning ] Check Directive" in result.out
    assert 'unknown directive "nonsense"' in result.out
    config.write_text(config.read_text() + "ui = 'yes'\n")
    result = caveau("operator", "validate-config", f"-config={config}")
    assert result.code == 1
    assert "[ failure ] Check Configuration Syntax" in result.out
    config.write_text('storage "consul" {}\nlistener "tcp" {\n tls_disable = true\n}\n')
    result = caveau("operator", "validate-config", f"-config={config}")
    assert result.code == 1
    assert 'storage "consul" is not installed' in result.out


def test_validate_config_warns_of_addresses_that_this_machine_does_not_have(caveau, config):
    config.write_text(config.read_text().replace("127.0.0.1:8200", "{{ GetInterfaceIP `none0` }}:8200"))
    result = caveau("operator", "validate-config", f"-config={config}")
    assert result.code == 0
    assert "[ warning ] Check Addresses: " in result.out


@pytest.mark.parametrize(("key", "code"), [("file://{}/absent", 0), ("env://ABSENT_KEY", 0), ("too-short", 1)])
def test_validate_config_needs_no_key_from_the_server(caveau, config, tmp_path, key, code):
    seal = f'seal "static" {{\n current_key_id = "a"\n current_key = "{key.format(tmp_path)}"\n}}\n'
    config.write_text(config.read_text() + seal)
    assert caveau("operator", "validate-config", f"-config={config}").code == code
