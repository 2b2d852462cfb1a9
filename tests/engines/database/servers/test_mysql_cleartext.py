"""When a MySQL server gets the password in clear text."""

import socketserver
import ssl
import threading

import pytest
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.database_engine import save_connection
from caveau.tests.support.waiting import until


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
def test_mysql_gets_no_cleartext_password_if_the_url_forbids_it(api, method):
    received = collect_password(api, method, "allowCleartextPasswords=false")
    assert b"hunter2" not in received


def test_mysql_gets_no_cleartext_password_without_tls(api):
    for option in ("", "tls=preferred", "allowCleartextPasswords=no"):
        for method in (b"mysql_clear_password", b"dialog"):
            received = collect_password(api, method, option)
            api.require("DELETE", "sys/mounts/database")
            assert b"hunter2" not in received


def test_mysql_gets_a_cleartext_password_if_the_url_allows_it(api):
    assert collect_password(api, b"mysql_clear_password", "allowCleartextPasswords=true") == b"hunter2\0"


class TlsPasswordCollector(PasswordCollector):
    rbufsize = 0  # A buffer would swallow the start of the TLS handshake.

    def handle(self):
        capabilities = b"\1\x8a" + b"\x2d\2\0" + b"\x08\0"  # with TLS
        self.exchange(0, b"\x0a8.0.0\0" + bytes(13) + capabilities + b"\x15" + bytes(23) + b"mysql_native_password\0")
        with self.server.context.wrap_socket(self.request, server_side=True) as connection:
            connection.recv(4096)
            connection.sendall(b"\x16\0\0\3\xfemysql_clear_password\0")
            self.server.received = connection.recv(4096)


def test_mysql_gets_a_cleartext_password_over_tls(api, tmp_path):
    ca = CertificateAuthority(tmp_path)
    pair = ca.issue("server")
    with socketserver.TCPServer(("127.0.0.1", 0), TlsPasswordCollector) as server:
        server.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.context.load_cert_chain(pair.cert, pair.key)
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"a:hunter2@tcp(127.0.0.1:{server.server_address[1]})/?tls=true"
        save_connection(api, "mysql", url, verify_connection=True, tls_ca=ca.pem.read_text())
    assert b"hunter2" in server.received
