"""A directive that will not do what the file says causes a warning."""

import pytest
from caveau.server.config import ineffective_directives, load
from caveau.server.config.ineffective import changes_that_need_a_restart

PUBLIC_CA = 'tls_acme_ca_directory = "https://acme-v02.api.letsencrypt.org/directory"\n'


def with_listener(directory, text):
    file = directory / "server.hcl"
    file.write_text(f'storage "inmem" {{}}\nlistener "tcp" {{\n{text}\n}}')
    return load([str(file)], {})


@pytest.mark.parametrize(("text", "warning"), [
    ("unauthenticated_metrics_access = true", "put it in a telemetry"),
    ("unauthenticated_pprof_access = true", "put it in a profiling"),
    ("tls_autoreload = true", 'did you mean "tls_auto_reload"'),
    (PUBLIC_CA + "tls_disable = true", "because tls_disable is set"),
    (PUBLIC_CA + 'tls_acme_domains = ["192.168.1.2"]', "no certificate for 192.168.1.2"),
    (PUBLIC_CA + 'tls_acme_domains = ["nas.local"]', "no certificate for nas.local"),
    ('tls_acme_ca_directory = "ca.example/directory"', "does not start with https://"),
    ('tls_acme_ca_directory = "https://ca.example"', "ends in /directory"),
    ('tls_acme_email = "ann"', "not a single email address"),
])  # fmt: skip
def test_a_mistake_in_a_listener_is_named(tmp_path, text, warning):
    config = with_listener(tmp_path, text)
    ((level, message),) = (*config.notices, *ineffective_directives(config))
    assert level == "warn"
    assert warning in message


def test_a_listener_behind_a_proxy_may_name_a_pki_mount(tmp_path):
    config = with_listener(tmp_path, 'tls_disable = true\ntls_acme_ca_directory = "pki"')
    assert (*config.notices, *ineffective_directives(config)) == ()


def test_a_reload_names_the_changes_that_it_does_not_apply(tmp_path):
    running = with_listener(tmp_path, 'tls_cert_file = "a"')
    reloaded = with_listener(tmp_path, 'tls_cert_file = "b"\ntls_min_version = "tls13"')
    assert changes_that_need_a_restart(running, reloaded) == ["tls_min_version"]


def test_an_ignored_setting_is_logged_without_failing_the_diagnosis(tmp_path):
    ((level, message),) = with_listener(tmp_path, 'tls_acme_key_type = "rsa2048"').notices
    assert level == "info"
    assert "always use EC keys" in message
