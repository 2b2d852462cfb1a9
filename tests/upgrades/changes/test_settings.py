"""Changes to how settings are saved and take effect."""

from __future__ import annotations

import socketserver
import ssl
import threading

import pytest
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import CAVEAU_CONFIG, REFUSING_ADDRESS, caveau_server_sealed, free_port
from caveau.tests.support.released import V0_3, V0_4
from caveau.tests.support.waiting import until

from .comparison import compared_with

pytestmark = pytest.mark.heavy


@compared_with(V0_3)
def test_a_setting_that_does_not_work_yet_returns_204(api):
    api.write("sys/mounts/ldap", {"type": "ldap"})
    directory = {"url": f"ldaps://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "b"}
    assert api.write("ldap/config", directory).status == 204
    assert api.write("identity/oidc/client/app", {"redirect_uris": "https://app.example/cb"}).status == 204


def save_connection(api, plugin, url, **more):
    api.write("sys/mounts/database", {"type": "database"})
    settings = {"plugin_name": f"{plugin}-database-plugin", "connection_url": url, "verify_connection": False}
    return api.call("POST", "database/config/a", settings | more)


DATABASE_OPTIONS = pytest.mark.parametrize(("plugin", "url", "restricting", "harmless"), [
    ("mongodb", f"mongodb://a:b@{REFUSING_ADDRESS}/?", "tls=1", "ssl=False&connect=direct"),
    ("mssql", f"sqlserver://a:b@{REFUSING_ADDRESS}?", "serverCertificate=db.pem", "failoverpartner=other"),
], ids=["mongodb", "mssql"])  # fmt: skip


@DATABASE_OPTIONS
@compared_with(V0_4)
def test_a_database_option_that_restricts_is_not_ignored(release, api, plugin, url, restricting, harmless):
    reply = save_connection(api, plugin, url + restricting)
    with release.fixed():
        assert reply.status == 400


@DATABASE_OPTIONS
@compared_with(V0_4)
def test_other_database_options_are_accepted(api, plugin, url, restricting, harmless):
    assert save_connection(api, plugin, url + harmless).ok


@compared_with(V0_4)
def test_mongodb_options_are_accepted_unless_skipping_them_weakens_tls(release, api):
    def is_accepted(options, **settings):
        url = f"mongodb://a:b@{REFUSING_ADDRESS}/?{options}"
        settings |= {"plugin_name": "mongodb-database-plugin", "connection_url": url, "verify_connection": False}
        api.require("DELETE", "database/config/a")
        return api.call("POST", "database/config/a", settings).ok

    api.write("sys/mounts/database", {"type": "database"})
    api.write("sys/mounts/pki", {"type": "pki"})
    ca = api.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"}).data["certificate"]
    for options in ("ssl=", "ssl_cert_reqs=CERT_NONE", "sslInvalidHostNameAllowed=true", "ssl=true&sslValidate=true"):
        assert is_accepted(options), options
    assert is_accepted("tls=1", tls_ca=ca)
    for options in ("ssl_cert_reqs=CERT_REQUIRED", "tls=True", "tls=true&sslProtocol=TLSv1_3"):
        assert is_accepted(options) != release.is_current, options


@compared_with(V0_4)
def test_the_defaults_of_the_go_driver_for_mysql_return_204(api):
    url = "{{username}}:{{password}}@" + f"tcp({REFUSING_ADDRESS})/?allowCleartextPasswords=false"
    assert save_connection(api, "mysql", f"{url}&allowNativePasswords=false", username="a", password="b").status == 204


class PasswordCollector(socketserver.StreamRequestHandler):
    """The start of a MySQL login in which the server requests the password in clear text."""

    def handle(self):
        capabilities = b"\1\x82" + b"\x2d\2\0" + b"\x08\0"  # protocol 4.1 with plugins, around the charset and status
        greeting = b"\x0a8.0.0\0" + bytes(13) + capabilities + b"\x15" + bytes(23) + b"mysql_native_password\0"
        if not self.exchange(0, greeting):  # The client prefers TLS, and connects again without it.
            self.server.handle_request()
            return
        self.server.received.append(self.exchange(2, b"\xfe" + self.server.method + b"\0\5Password: "))

    def exchange(self, sequence, packet):
        self.wfile.write(len(packet).to_bytes(3, "little") + bytes([sequence]) + packet)
        return self.rfile.read(int.from_bytes(self.rfile.read(4)[:3], "little"))


def collect_password(api, method, option):
    with socketserver.TCPServer(("127.0.0.1", 0), PasswordCollector) as server:
        server.method, server.received = method, []
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"a:hunter2@tcp(127.0.0.1:{server.server_address[1]})/?tls=false&{option}"
        save_connection(api, "mysql", url, verify_connection=True)
        until(lambda: server.received)
    return server.received[0]


@pytest.mark.parametrize("method", [b"mysql_clear_password", b"dialog"])
@compared_with(V0_4)
def test_mysql_gets_no_cleartext_password_if_the_url_forbids_it(release, api, method):
    received = collect_password(api, method, "allowCleartextPasswords=false")
    with release.fixed():
        assert b"hunter2" not in received


def is_reloaded(release, tmp_path, setting):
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
    with caveau_server_sealed(CAVEAU_CONFIG + listeners, program=release.command):
        until(lambda: has_new_certificate(slower), ignoring=OSError)
        authority.issue("server")
        until(lambda: has_new_certificate(slower) and (setting or has_new_certificate(tested)), 120)
        return has_new_certificate(tested)


@pytest.mark.long
@compared_with(V0_3)
def test_a_listener_without_auto_reload_keeps_its_certificate(release, tmp_path):
    reloaded = is_reloaded(release, tmp_path, "tls_auto_reload = false")
    with release.fixed():
        assert not reloaded


@pytest.mark.long
@compared_with(V0_3)
def test_a_listener_reloads_its_certificate_by_default(release, tmp_path):
    assert is_reloaded(release, tmp_path, "")


def log_line_of_a_failed_rotation(api):
    api.write("sys/auth/ldap", {"type": "ldap"})
    settings = {"url": f"ldaps://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "b", "rotation_period": "10s"}
    api.write("auth/ldap/config", settings)
    read_log = api.server.log.read_text
    until(lambda: "rotating bindpass failed" in read_log(), problem=read_log)
    return next(line for line in read_log().splitlines() if "rotating bindpass failed" in line)


@pytest.mark.long
@compared_with(V0_3)
def test_a_failed_job_is_logged_as_a_problem(release, api):
    line = log_line_of_a_failed_rotation(api)
    with release.fixed():
        assert " problems: " in line


@pytest.mark.long
@compared_with(V0_3)
def test_a_failed_job_keeps_its_log_level(api):
    assert "[WARN]" in log_line_of_a_failed_rotation(api)
