"""Small database servers for tests. Each is a process on loopback with its files in a temporary directory."""

import contextlib
import json
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

import pymongo
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import clean_environment, free_port, wait_for_ports
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.tools import find

_PASSWORD = "secret-of-the-database"


@dataclass(frozen=True, slots=True)
class Database:
    """A running database server. ``settings`` is the connection configuration for the database engine."""

    home: Path
    settings: dict[str, Any]


@contextlib.contextmanager
def run_process(argv: list[str], home: Path, *ports: int) -> Iterator[subprocess.Popen[bytes]]:
    """Start a process, wait until it listens on all ``ports``, and kill it on exit."""
    log = home / "log"
    with log.open("wb") as out:
        process = subprocess.Popen(
            argv, stdout=out, stderr=out, stdin=subprocess.DEVNULL, cwd=home, env=clean_environment(home)
        )
    try:
        wait_for_ports(process, log, *ports)
        yield process
    finally:
        process.kill()
        process.wait()


@contextlib.contextmanager
def _prepare_server(program: str) -> Iterator[tuple[str, Path, int]]:
    """Yield the path of the binary ``program``, a temporary directory and a free port."""
    binary = find(program)
    with tempfile.TemporaryDirectory(prefix=f"caveau-{program}-") as name:
        yield binary, Path(name), free_port()


@contextlib.contextmanager
def redis_server(*, cluster: bool = False) -> Iterator[Database]:
    """Run Redis with the ACL file ``users.acl``. The next port serves TLS, with a certificate signed by ``ca.pem``."""
    with _prepare_server("redis-server") as (program, home, port):
        (home / "users.acl").write_text(f"user default on >{_PASSWORD} ~* &* +@all\n")
        pair = CertificateAuthority(home).issue("server")
        options = {
            "bind": "127.0.0.1", "port": port, "save": "", "aclfile": home / "users.acl", "tls-port": port + 1,
            "tls-cert-file": pair.cert, "tls-key-file": pair.key, "tls-ca-cert-file": home / "ca.pem",
            "tls-auth-clients": "no",
            **({"cluster-enabled": "yes", "cluster-port": free_port()} if cluster else {}),
        }  # fmt: skip
        argv = [program, *(text for name, value in options.items() for text in (f"--{name}", str(value)))]
        with run_process(argv, home, port, port + 1):
            yield Database(home, {"host": "127.0.0.1", "port": port, "username": "default", "password": _PASSWORD})


_PGBOUNCER_CONFIG = """
[databases]
* = host=127.0.0.1 port={server} auth_user=pooler
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = {home}/users.txt
{query}
pool_mode = {mode}
default_pool_size = {size}
server_login_retry = 1
{settings}
"""
_AUTH_QUERY = "auth_query = SELECT usename, passwd FROM pg_shadow WHERE usename = $1"


@contextlib.contextmanager
def pgbouncer(
    cluster: Cluster, users: dict[str, str] | None = None, mode: str = "transaction", size: int = 20, settings: str = ""
) -> Iterator[int]:
    """Run PgBouncer with the pooling ``mode`` in front of a PostgreSQL server, and yield its port.

    ``users`` maps the only accepted user names to their passwords. If it is None, PgBouncer looks users up on the
    server.
    """
    with _prepare_server("pgbouncer") as (program, home, port):
        if not cluster.psql("SELECT 1 FROM pg_roles WHERE rolname = 'pooler'"):
            cluster.psql(f"CREATE ROLE pooler LOGIN SUPERUSER PASSWORD '{_PASSWORD}'")
        passwords = {"pooler": _PASSWORD} if users is None else users
        (home / "users.txt").write_text("".join(f'"{name}" "{password}"\n' for name, password in passwords.items()))
        query = _AUTH_QUERY if users is None else ""
        (home / "pgbouncer.ini").write_text(
            _PGBOUNCER_CONFIG.format(
                server=cluster.port, port=port, home=home, query=query, mode=mode, size=size, settings=settings
            )
        )
        owner = cluster.directory.owner()  # PgBouncer refuses to run as root, too
        for path in (home, *home.iterdir()):
            shutil.chown(path, owner)
        with run_process([program, "-u", owner, str(home / "pgbouncer.ini")], home, port):
            yield port


_INFLUXDB_CONFIG = """
reporting-disabled = true
bind-address = "127.0.0.1:{admin}"
[meta]
  dir = "{home}/meta"
[data]
  dir = "{home}/data"
  wal-dir = "{home}/wal"
[monitor]
  store-enabled = false
[http]
  bind-address = "127.0.0.1:{port}"
  auth-enabled = true
"""


@contextlib.contextmanager
def influxdb() -> Iterator[Database]:
    with _prepare_server("influxd") as (program, home, port):
        (home / "influxdb.conf").write_text(_INFLUXDB_CONFIG.format(home=home, port=port, admin=port + 1))
        with run_process([program, "-config", f"{home}/influxdb.conf"], home, port):
            create_admin = f"CREATE USER caveau WITH PASSWORD '{_PASSWORD}' WITH ALL PRIVILEGES"
            # InfluxDB sends the status before it runs the query, and aborts the query if the client disconnects.
            with urlopen(f"http://127.0.0.1:{port}/query", urlencode({"q": create_admin}).encode()) as response:
                assert json.load(response) == {"results": [{"statement_id": 0}]}
            settings = {"host": "127.0.0.1", "port": port, "username": "caveau", "password": _PASSWORD, "tls": False}
            # The timeout limits whole requests, which hash passwords. Its default is too short for a busy machine.
            yield Database(home, settings | {"connect_timeout": 120})


@contextlib.contextmanager
def mongodb() -> Iterator[Database]:
    with _prepare_server("mongod") as (program, home, port):
        (home / "data").mkdir()
        with run_process(
            [program, "--auth", "--bind_ip=127.0.0.1", f"--port={port}", f"--dbpath={home}/data"], home, port
        ):
            with pymongo.MongoClient("127.0.0.1", port) as client:  # The localhost exception allows the first user.
                client.admin.command("createUser", "caveau", pwd=_PASSWORD, roles=["userAdminAnyDatabase"])
            url = f"mongodb://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{port}/"
            yield Database(home, {"connection_url": url, "username": "caveau", "password": _PASSWORD})
