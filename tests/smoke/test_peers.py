"""One ordinary use of each feature that needs another server or a compiler."""

import json
import queue
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from caveau.tests.auth import directory, radius_server
from caveau.tests.engines.database.cassandra import Cassandra
from caveau.tests.engines.database.sqlserver import SqlServer
from caveau.tests.plugins.building import build
from caveau.tests.support import databases
from caveau.tests.support.mariadb import mariadb
from caveau.tests.support.postgresql import cluster

pytestmark = [pytest.mark.long, pytest.mark.peer, pytest.mark.timeout(3600)]

_RECEIVER_PORT = 8299  # Each form has a network namespace of its own.
_DELIVERY_TIMEOUT_SECONDS = 120


def credentials_script(plugin: str, settings: dict[str, object], statement: str) -> str:
    """Return a script that creates a database user, and revokes it."""
    config = {"plugin_name": f"{plugin}-database-plugin", "allowed_roles": "*", **settings}
    role = {"db_name": "db", "creation_statements": [statement] if statement else []}
    return f"""caveau secrets enable -path={plugin} database
        caveau write {plugin}/config/db - <<'END'\n{json.dumps(config)}\nEND
        caveau write {plugin}/roles/web - <<'END'\n{json.dumps(role)}\nEND
        caveau read {plugin}/creds/web; caveau lease revoke -sync -prefix {plugin}/"""


@contextmanager
def receiver() -> Iterator[queue.Queue[bytes]]:
    """Yield a queue with the path and body of each HTTP request."""
    received: queue.Queue[bytes] = queue.Queue()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.put(self.path.encode() + self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", _RECEIVER_PORT), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield received
        finally:
            server.shutdown()


def test_postgresql(installed, shared_loopback):
    with cluster() as server:
        url, statement = server.url("postgres"), """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"""
        assert "v-userpass" in installed.run(credentials_script("postgresql", {"connection_url": url}, statement))
        script = f"""printf 'storage "postgresql" {{ connection_url = "%s" }}\\n' '{url}' >a.hcl
            echo 'listener "tcp" {{ address = "127.0.0.1:8400", tls_disable = true }}' >>a.hcl
            caveau server -config=a.hcl & background=$!; VAULT_ADDR=http://127.0.0.1:8400
            eventually caveau read -format=raw sys/seal-status; caveau operator init"""
        assert "Initial Root Token" in installed.run(script)


def test_mysql(installed, shared_loopback):
    with mariadb() as server:
        statement = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'"
        assert "v-userpass" in installed.run(credentials_script("mysql", server.settings, statement))


@pytest.mark.parametrize(
    ("plugin", "start", "statement"),
    [
        ("redis", databases.redis_server, '["+@read"]'),
        ("influxdb", databases.influxdb, """CREATE USER "{{username}}" WITH PASSWORD '{{password}}'"""),
        ("mongodb", databases.mongodb, '{"db": "admin", "roles": [{"role": "read"}]}'),
    ],
    ids=["redis", "influxdb", "mongodb"],
)
def test_database(installed, shared_loopback, plugin, start, statement):
    with start() as server:
        assert f"{plugin}/creds/web/" in installed.run(credentials_script(plugin, server.settings, statement))


def test_cassandra(installed, shared_loopback):
    with Cassandra() as server:
        assert "v_userpass" in installed.run(credentials_script("cassandra", server.settings, ""))


def test_sql_server(installed, shared_loopback):
    with SqlServer() as server:
        statement = "CREATE LOGIN [{{name}}] WITH PASSWORD = '{{password}}'"
        installed.run_with_extra(
            credentials_script("mssql", server.settings("encrypt=disable"), statement), "v-userpass"
        )


def test_ldap_login(installed, shared_loopback, tmp_path):
    with directory.directory(tmp_path) as server:
        script = f"""caveau auth enable ldap
            caveau write auth/ldap/config url={server.tls_url} certificate=- userdn={directory.BASE} userattr=cn
            caveau write -field=token auth/ldap/login/reader password={directory.READER_PASSWORD}"""
        assert "hvs." in installed.run(script, server.ca.encode())


def test_radius_login(installed, shared_loopback, tmp_path):
    with radius_server.radius_server(tmp_path) as port:
        script = f"""caveau auth enable radius
            caveau write auth/radius/config host=127.0.0.1 port={port} secret={radius_server.SECRET}
            caveau write -f auth/radius/users/bob; caveau write -field=token auth/radius/login/bob password=bobs"""
        assert "hvs." in installed.run(script)


def test_webhook(installed, shared_loopback):
    with receiver() as received:
        installed.run(
            f"caveau write sys/events/webhooks/a url=http://127.0.0.1:{_RECEIVER_PORT}/ event_types=kv-v2/data-write\n"
            "caveau kv put secret/hooked a=1"
        )
        assert b"secret/data/hooked" in received.get(timeout=_DELIVERY_TIMEOUT_SECONDS)
        installed.run("caveau delete sys/events/webhooks/a")


def test_notification(installed, shared_loopback):
    with receiver() as received:
        installed.run(f"CAVEAU_NOTIFY_URLS=json://127.0.0.1:{_RECEIVER_PORT} caveau setup -notify")
        assert b"Caveau" in received.get(timeout=_DELIVERY_TIMEOUT_SECONDS)


def test_tracing(installed):
    settings = f'telemetry {{ otlp_endpoint = "http://127.0.0.1:{_RECEIVER_PORT}" }}'
    if not installed.has_extras:
        installed.run_with_extra(f"echo '{settings}' >a.hcl; timeout 60 caveau server -dev -config=a.hcl", "")
        return
    with installed.configured(settings), installed.network(), receiver() as received:
        installed.run("caveau token lookup")
        assert received.get(timeout=_DELIVERY_TIMEOUT_SECONDS).startswith(b"/v1/traces")


def test_external_plugin(installed):
    binary, checksum = build("program")
    copy = "install -d -m 755 /var/lib/caveau/plugins; cd /var/lib/caveau/plugins; cat >rooms; chmod 755 rooms"
    installed.run(copy, Path(binary).read_bytes())
    with installed.configured('plugin_directory = "/var/lib/caveau/plugins"'):
        script = f"""caveau plugin register -sha256={checksum} -args=secret secret rooms; caveau secrets enable rooms
            caveau write rooms/room/attic floor=2; caveau list rooms/room; caveau secrets disable rooms"""
        assert "\nattic\n" in installed.run(script)
