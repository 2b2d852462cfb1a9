"""``tls_auto_reload`` of a listener."""

import ssl

import pytest
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import CAVEAU_CONFIG, caveau_server_sealed, free_port
from caveau.tests.support.waiting import until


def is_reloaded(tmp_path, setting):
    """Return whether a listener with ``setting`` has loaded a new certificate by the time that a slower one has."""

    def has_new_certificate(port):
        return ssl.get_server_certificate(("127.0.0.1", port)) == files.cert.read_text()

    authority = CertificateAuthority(tmp_path)
    files, tested, slower = authority.issue("server"), free_port(), free_port()
    listeners = "".join(
        f'listener "tcp" {{\naddress = "127.0.0.1:{port}"\ntls_cert_file = "{files.cert}"\n'
        f'tls_key_file = "{files.key}"\ntls_auto_reload_interval = {seconds}\n{more}\n}}\n'
        for port, seconds, more in ((tested, 1, setting), (slower, 10, ""))
    )
    with caveau_server_sealed(CAVEAU_CONFIG + listeners):
        until(lambda: has_new_certificate(slower), ignoring=OSError)
        authority.issue("server")
        until(lambda: has_new_certificate(slower) and (setting or has_new_certificate(tested)), 120)
        return has_new_certificate(tested)


@pytest.mark.long
def test_a_listener_without_auto_reload_keeps_its_certificate(tmp_path):
    assert not is_reloaded(tmp_path, "tls_auto_reload = false")


@pytest.mark.long
def test_a_listener_reloads_its_certificate_by_default(tmp_path):
    assert is_reloaded(tmp_path, "")
