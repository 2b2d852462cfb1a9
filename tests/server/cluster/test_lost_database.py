"""Servers whose PostgreSQL database is down or locked."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from caveau.tests.support.installation import on_postgresql
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long
SESSIONS = "FROM pg_stat_activity WHERE application_name = 'caveau' AND datname = '{}'"


@pytest.fixture
def database(postgresql):
    return postgresql.create_database()


def disconnect(postgresql, database):
    postgresql.psql(f"SELECT pg_terminate_backend(pid) {SESSIONS.format(database)}")


def lock_tables(postgresql, database, seconds):
    """Lock the tables as VACUUM FULL does, and return when they are unlocked again."""
    postgresql.psql(f"LOCK TABLE caveau_store, caveau_leader; SELECT pg_sleep({seconds})", database)


@contextlib.contextmanager
def replaced_server(postgresql, database, tmp_path, settings):
    """Yield a server that has lost its database, and a cached token that its replacement has revoked."""
    postgresql.psql(f"CREATE ROLE {database} LOGIN SUPERUSER PASSWORD 'pw'")
    with on_postgresql(tmp_path / "a", postgresql.url(database, database, "pw"), settings).running() as old:
        token = old.token("root")
        old.require("GET", "sys/loggers", token=token)
        postgresql.psql(f"ALTER ROLE {database} NOLOGIN")
        disconnect(postgresql, database)
        replacement = on_postgresql(tmp_path / "b", postgresql.url(database), settings, old.server.token)
        with replacement.running() as new:
            until(lambda: new.call("POST", "auth/token/revoke", {"token": token}).ok)
            yield old, token


def test_a_revoked_token_cannot_seal_a_node_that_is_cut_off(postgresql, database, tmp_path):
    with replaced_server(postgresql, database, tmp_path, "ha_enabled = true") as (api, token):
        status = api.call("POST", "sys/seal", token=token).status
    assert status == 503


def test_a_replaced_server_does_not_serve_reads_from_its_cache(postgresql, database, tmp_path):
    with replaced_server(postgresql, database, tmp_path, "") as (api, token):
        status = api.call("GET", "sys/mounts", token=token).status
    assert status == 503


def test_a_short_outage_fails_no_read(postgresql, database, tmp_path):
    with on_postgresql(tmp_path, postgresql.url(database)).running() as api:
        api.write("cubbyhole/wifi", {"password": "1"})
        disconnect(postgresql, database)
        assert api.read("cubbyhole/wifi") == {"password": "1"}


def test_a_lock_does_not_use_up_the_connections_of_the_database(postgresql, database, tmp_path):
    server = on_postgresql(tmp_path, postgresql.url(database), "ha_enabled = true\n max_parallel = 3")
    with server.running(), ThreadPoolExecutor() as background:
        maintenance, counts = background.submit(lock_tables, postgresql, database, 30), []
        until(
            lambda: (
                counts.append(int(postgresql.psql(f"SELECT count(*) {SESSIONS.format(database)}")))
                or maintenance.done()
            )
        )
        maintenance.result()
    assert max(counts) <= 5  # a closed connection can still have its session when the next one opens


def test_a_write_waits_for_a_lock_of_twenty_seconds(postgresql, database, tmp_path):
    with (
        on_postgresql(tmp_path, postgresql.url(database)).running() as api,
        ThreadPoolExecutor() as background,
    ):
        maintenance = background.submit(lock_tables, postgresql, database, 20)
        until(lambda: postgresql.psql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        api.write("cubbyhole/wifi", {"password": "1"})
        maintenance.result()
        assert api.read("cubbyhole/wifi") == {"password": "1"}


def test_a_server_waits_for_a_database_that_starts_later(tmp_path):
    server = on_postgresql(tmp_path, f"postgres://caveau@{REFUSING_ADDRESS}/caveau")
    is_running, log = server.start_once(stop_at="waiting to start")
    assert "cannot be reached" in log
    assert is_running


def test_a_server_without_retries_exits_if_its_database_is_down(tmp_path):
    server = on_postgresql(tmp_path, f"postgres://caveau@{REFUSING_ADDRESS}/caveau", "max_connect_retries = 0")
    is_running, log = server.start_once(stop_at="waiting to start")
    assert (is_running, "cannot be reached" in log) == (False, True)
