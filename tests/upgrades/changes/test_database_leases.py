"""Changes to how the database engine revokes users and protects its own login."""

import socketserver
import ssl
import threading

import pytest
from caveau.tests.engines.database.conftest import CREATE
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.released import V0_5

from .comparison import compared_with
from .test_settings import PasswordCollector, collect_password, save_connection

pytestmark = pytest.mark.heavy


@pytest.fixture(scope="module")
def postgresql():
    with cluster() as server:
        yield server


@pytest.fixture
def revoke_after(api, postgresql):
    """A function that runs SQL as a new user and revokes its lease. It returns ``rolcanlogin``, if any."""
    assert save_connection(api, "postgresql", postgresql.url("postgres"), allowed_roles="*").ok
    postgresql.psql("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO PUBLIC")

    def run(sql, database="postgres", statements=""):
        role = {"db_name": "a", "creation_statements": CREATE, "revocation_statements": statements}
        api.write("database/roles/app", role)
        user = api.require("GET", "database/creds/app")
        postgresql.run("psql", "-Xc", sql, postgresql.url(database, user.data["username"], user.data["password"]))
        api.call("POST", "sys/leases/revoke", {"lease_id": user.body["lease_id"], "sync": True})
        return postgresql.psql(f"SELECT rolcanlogin FROM pg_roles WHERE rolname = '{user.data['username']}'")

    return run


@compared_with(V0_5)
def test_a_postgresql_user_neither_gains_nor_keeps_access(release, postgresql, revoke_after):
    revoke_after("CREATE FUNCTION runs_as() RETURNS name SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user'")
    owner = postgresql.psql("SELECT runs_as()")
    with release.fixed():
        assert owner != "caveau"
    can_log_in = revoke_after("SELECT lo_create(0)", "template1")
    with release.fixed():
        assert can_log_in == "f"
    revoke_after("""
        CREATE TABLE callers (name name);
        CREATE FUNCTION json_build_object(text, text[], text, bool, text, int) RETURNS json LANGUAGE sql
        AS 'INSERT INTO callers VALUES (current_user) RETURNING NULL::json'""")
    callers = postgresql.psql("TABLE callers")
    with release.fixed():
        assert not callers


@compared_with(V0_5)
def test_postgresql_users_are_dropped_and_their_data_survives(postgresql, revoke_after):
    assert revoke_after("SELECT 1") == ""
    revoke_after("CREATE TABLE kept AS SELECT 1")
    assert postgresql.psql("TABLE kept") == "1"
    reassign = 'REASSIGN OWNED BY "{{name}}" TO CURRENT_USER; DROP ROLE "{{name}}"'
    assert revoke_after("CREATE TABLE moved ()", statements=reassign) == ""


@compared_with(V0_5)
def test_mysql_gets_no_cleartext_password_without_tls(release, api):
    for option in ("", "tls=preferred", "allowCleartextPasswords=no"):
        for method in (b"mysql_clear_password", b"dialog"):
            received = collect_password(api, method, option)
            api.require("DELETE", "sys/mounts/database")
            with release.fixed():
                assert b"hunter2" not in received


@compared_with(V0_5)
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


@compared_with(V0_5)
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


@compared_with(V0_5)
def test_a_repeated_option_does_not_turn_off_tls_for_mongodb(release, api):
    reply = save_connection(api, "mongodb", f"mongodb://a:b@{REFUSING_ADDRESS}/?tls=true&tls=")
    with release.fixed():
        assert reply.status == 400


@compared_with(V0_5)
def test_a_mongodb_option_can_be_repeated(api):
    assert save_connection(api, "mongodb", f"mongodb://a:b@{REFUSING_ADDRESS}/?tls=&tls=true&tls=true").ok
