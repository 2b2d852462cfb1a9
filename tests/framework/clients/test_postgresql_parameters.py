"""A connection string and the environment lead Caveau to the same session as ``psql``, or both fail to connect."""

import asyncio
import os
import shutil
import subprocess

import asyncpg
import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.clients.postgresql_url import Url
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import free_port
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.silent_peers import KINDS, host_with_silent_first_address, silent_peer
from caveau.tests.support.tools import require
from caveau.tests.support.waiting import eventually

pytestmark = [pytest.mark.peer, pytest.mark.slow]

SESSION = (
    "SELECT concat_ws(' ', current_user, current_database(), CASE WHEN ssl THEN 'tls' ELSE 'plain' END,"
    " nullif(nullif(current_setting('application_name'), 'psql'), 'caveau'), nullif(current_setting('geqo'), 'on'))"
    " FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
)
URL = "postgres://ann:pw@localhost:{port}/shop"
VERIFIED = URL + "?sslmode=verify-full"
OK, FAILS = "ann shop tls", None
CASES = [
    (URL, "", OK),
    ("postgresql://ann:pw@127.0.0.1:{port}", "PGDATABASE=shop", OK),
    ("postgres://ann:pw@localhost/shop", "PGPORT={port}", OK),
    ("postgres://", "PGHOST=localhost PGPORT={port} PGUSER=ann PGPASSWORD=pw PGDATABASE=shop", OK),
    (URL, "PGHOST=127.0.0.2 PGPORT={closed} PGUSER=bob PGPASSWORD=wrong PGDATABASE=postgres", OK),
    ("postgres://bob:wrong@127.0.0.2:{closed}/x?host=localhost&port={port}&user=ann&password=pw&dbname=shop", "", OK),
    ("postgres://ann:pw@localhost/shop?port={port}", "", OK),
    ("postgres://bob:a#b?c%2F%40@localhost:{port}/shop", "", "bob shop tls"),
    ("host=localhost port = {port} user=bob password='a#b?c/@' dbname=shop", "", "bob shop tls"),
    ("postgres://ann:wrong@localhost:{port}/shop", "", FAILS),
    (URL, "PGAPPNAME=mine PGOPTIONS=--geqo=off", f"{OK} mine off"),
    (URL + "?application_name=url&options=-c%20geqo%3Doff", "PGAPPNAME=mine", f"{OK} url off"),
    # Several hosts
    ("postgres://ann:pw@localhost:{closed},localhost:{port}/shop", "", OK),
    ("host=127.0.0.2,127.0.0.1 port={port} user=ann password=pw dbname=shop", "", OK),
    ("postgres://ann:pw@/shop", "PGHOST=localhost,localhost PGPORT={closed},{port}", OK),
    ("host=localhost port={port},{port} user=ann password=pw dbname=shop", "", FAILS),
    ("postgres://ann@127.0.0.2:{port},localhost:{port}/shop", "PGPASSFILE={home}/passwords", OK),
    # Services
    ("service=shop", "PGSERVICEFILE={home}/services", f"{OK} 100%"),
    ("postgres://", "PGSERVICEFILE={home}/services PGSERVICE=shop PGPORT={closed}", f"{OK} 100%"),
    ("service=shop sslmode=disable", "PGSERVICEFILE={home}/services", "ann shop plain 100%"),
    (URL + "?service=strict", "PGSERVICEFILE={home}/services PGSSLROOTCERT={ca}", FAILS),
    (URL + "?service=unknown", "PGSERVICEFILE={home}/services", FAILS),
    # TLS. The system trusts the right CA, which must not matter if another one is named.
    (URL, "PGSSLMODE=disable", "ann shop plain"),
    (URL + "?sslmode=disable", "PGSSLMODE=require PGSSLROOTCERT={home}/missing", "ann shop plain"),
    (VERIFIED, "PGSSLROOTCERT={ca}", OK),
    (VERIFIED, "PGSSLROOTCERT={other_ca}", FAILS),
    (VERIFIED, "PGSSLROOTCERT={home}/missing", FAILS),
    (VERIFIED + "&sslrootcert={ca}", "PGSSLROOTCERT={other_ca}", OK),
    (URL, "PGSSLMODE=verify-ca PGSSLROOTCERT={other_ca}", FAILS),
    (URL, "PGREQUIRESSL=1 PGSSLROOTCERT={other_ca}", FAILS),
    (URL + "?sslmode=require&sslrootcert={other_ca}", "", FAILS),
    ("postgres://ann:pw@127.0.0.3:{port}/shop?sslmode=verify-full", "PGSSLROOTCERT={ca}", FAILS),
    ("postgres://ann:pw@127.0.0.3:{port}/shop?sslmode=verify-ca", "PGSSLROOTCERT={ca}", OK),
    (URL + "?sslmode=disable", "PGCHANNELBINDING=require", FAILS),
    (URL + "?sslmode=require&channel_binding=require", "", OK),
    (URL, "PGGSSENCMODE=require", FAILS),
]


@pytest.fixture(autouse=True)
def _loop_never_blocks() -> None:
    """Allow blocking calls, because this loop serves nothing else."""


@pytest.fixture(scope="module")
def places(tmp_path_factory):
    """Run a server with TLS, and return the values of the placeholders in the cases."""
    require("psql")
    home = tmp_path_factory.mktemp("home")
    ca, other_ca = (CertificateAuthority(tmp_path_factory.mktemp("ca")) for _ in range(2))
    pair = ca.issue("server")
    with cluster() as server:
        for source, name in ((pair.cert, "server.crt"), (pair.key, "server.key")):
            target = shutil.copy(source, server.directory / "data" / name)
            shutil.chown(target, server.directory.owner())
            os.chmod(target, 0o600)
        server.psql("CREATE ROLE ann LOGIN PASSWORD 'pw'; CREATE ROLE bob LOGIN PASSWORD 'a#b?c/@'")
        server.psql("CREATE DATABASE shop OWNER ann")
        server.psql("ALTER SYSTEM SET ssl = on")
        server.stop()
        server.start("127.0.0.1,127.0.0.3")  # the certificate lacks the second address
        (home / "passwords").write_text("127.0.0.2:*:*:ann:wrong\nlocalhost:*:shop:ann:pw\n")
        (home / "passwords").chmod(0o600)
        (home / "services").write_text(
            f"[shop]\nhost=localhost\nport={server.port}\nuser=ann\npassword=pw\ndbname=shop\napplication_name=100%\n"
            f"# a comment\n[strict]\nsslmode=verify-ca\nsslrootcert={other_ca.pem}\n"
        )
        yield {"port": server.port, "closed": free_port(), "home": home, "ca": ca.pem, "other_ca": other_ca.pem}


@pytest.fixture(autouse=True)
def _environment(places, monkeypatch):
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(places["home"]))
    monkeypatch.setenv("SSL_CERT_FILE", str(places["ca"]))
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "120")


def psql_session(text):
    result = subprocess.run(["psql", "-XAtw", "-d", text, "-c", SESSION], capture_output=True, text=True)
    return None if result.returncode else result.stdout.strip()


async def caveau_session(url):
    try:
        connection = await (Url(url) if isinstance(url, str) else url).connect()
    except InvalidRequest, OSError, asyncpg.PostgresError:
        return None
    try:
        return await connection.fetchval(SESSION)
    finally:
        await connection.close()


@pytest.mark.parametrize(("text", "variables", "expected"), CASES)
async def test_same_session_as_psql(places, monkeypatch, text, variables, expected):
    for variable in variables.format(**places).split():
        monkeypatch.setenv(*variable.split("=", 1))
    text = text.format(**places)
    assert (psql_session(text), await caveau_session(text)) == (expected, expected)


@pytest.mark.parametrize("kind", [KINDS[0], pytest.param(KINDS[1], marks=pytest.mark.long)])
async def test_the_timeout_applies_to_each_host_and_the_working_one_is_remembered(places, monkeypatch, kind):
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "2")  # the minimum of libpq
    with silent_peer(kind) as silent:
        text = f"postgres://ann:pw@127.0.0.1:{silent},127.0.0.1:{places['port']}/shop"
        url = Url(text)
        attempts = (lambda: asyncio.to_thread(psql_session, text)), (lambda: caveau_session(url))
        assert await asyncio.gather(*map(eventually, attempts)) == [OK, OK]
        url._numbers["connect_timeout"] = 0  # the silent host would now block forever
        assert await eventually(lambda: caveau_session(url)) == OK


async def test_the_timeout_applies_to_each_address_of_a_host(places):
    port = places["port"]
    with host_with_silent_first_address(port):
        url = Url((VERIFIED + "&connect_timeout=1").format(port=port))
        assert await eventually(lambda: caveau_session(url)) == OK
