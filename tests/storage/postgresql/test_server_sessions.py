"""The sessions of the PostgreSQL storage backend: poolers, and the durability of commits."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from caveau.tests.server.cluster.test_database_failover import configure
from caveau.tests.support.databases import pgbouncer
from caveau.tests.support.installation import on_postgresql
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long

SECRET = "cubbyhole/a"


@pytest.fixture
def database():
    with cluster() as server:
        yield server


def behind_pooler(tmp_path, database, port):
    return on_postgresql(tmp_path, database.url("postgres").replace(f":{database.port}/", f":{port}/"))


def test_a_server_does_not_change_the_sessions_of_a_pooler_in_transaction_mode(tmp_path, database):
    with pgbouncer(database, mode="transaction", size=1) as port:
        _, log = behind_pooler(tmp_path, database, port).start_once()
        url = f"postgres://caveau@127.0.0.1:{port}/postgres"
        setting = database.run("psql", "-XAtc", "SHOW enable_seqscan", url).strip()
    assert (setting, "pool_mode" in log) == ("on", True)


def test_a_pooler_in_session_mode_works(tmp_path, database):
    with (
        pgbouncer(database, mode="session", size=2) as port,
        behind_pooler(tmp_path, database, port).running() as api,
    ):
        api.write(SECRET, {"v": "1"})
        assert api.read(SECRET) == {"v": "1"}


def test_a_write_waits_for_the_replica_despite_local_commits(tmp_path, database):
    waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    configure(database, "synchronous_commit", "local")
    with on_postgresql(tmp_path, database.url("postgres")).running() as api, ThreadPoolExecutor() as pool:
        configure(database, "synchronous_standby_names", "missing")
        database.stop()  # so that every process has the setting
        database.start()
        write = pool.submit(api.write, SECRET, {"v": "1"})
        until(lambda: write.done() or database.psql(waiting) == "1")
        was_acknowledged = write.done() and write.result().ok
        configure(database, "synchronous_standby_names", "")
    assert not was_acknowledged


def test_local_commits_work_without_a_synchronous_replica(tmp_path, database):
    configure(database, "synchronous_commit", "local")
    with on_postgresql(tmp_path, database.url("postgres")).running() as api:
        api.write(SECRET, {"v": "1"})
        assert api.read(SECRET) == {"v": "1"}
