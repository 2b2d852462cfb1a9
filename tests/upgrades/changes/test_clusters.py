"""Servers that lose their cluster or their database."""

import contextlib
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.released import V0_2, V0_6
from caveau.tests.support.waiting import until

from .comparison import compared_with
from .installation import Installation, on_postgresql

pytestmark = pytest.mark.long

RAFT = 'storage "raft" { path = "$HOME/data" }'
SESSIONS = "FROM pg_stat_activity WHERE application_name = 'caveau' AND datname = '{}'"


# Raft


@pytest.fixture
def standby(release, tmp_path):
    """The standby of two voters, and a function that stops the active node."""
    with contextlib.ExitStack() as first_node:
        active = first_node.enter_context(Installation(release, tmp_path / "a", RAFT).running())
        with Installation(release, tmp_path / "b", RAFT, active.server.token).running(join=active) as second:

            def voters():
                return sum(node["voter"] for node in active.read("sys/storage/raft/configuration")["config"]["servers"])

            def cut_off():
                # A node that shuts down gracefully would hand over the leadership first.
                os.kill(active.server.pid, signal.SIGKILL)
                until(lambda: second.call("GET", "sys/mounts").status == 503)

            until(lambda: voters() == 2)
            yield second, cut_off


@compared_with(V0_2)
def test_a_node_without_a_quorum_still_serves_what_needs_no_token(standby):
    api, cut_off = standby
    assert api.call("GET", "sys/loggers").ok
    cut_off()
    assert api.require("GET", "sys/seal-status", token="").body["sealed"] is False


@pytest.fixture
def non_voter(release, tmp_path):
    """An active node, a non-voter that has caught up, and a function that joins its ID again with a join token."""
    storage = 'storage "raft" {\n path = "$HOME/data"\n node_id = "b"\n}'
    with contextlib.ExitStack() as stack:
        active = stack.enter_context(Installation(release, tmp_path / "a", RAFT).running())

        def join(folder):
            node = stack.enter_context(Installation(release, tmp_path / folder, storage).uninitialized())
            token = active.write("sys/storage/raft/join-token").data["join_token"]
            body = {"leader_api_addr": active.server.address, "join_token": token, "non_voter": True}
            return node, node.call("POST", "sys/storage/raft/join", body)

        first, _ = join("b")
        until(lambda: first.accepts(active.server.token))
        yield active, first, lambda: join("again")[1]


def kill_non_voter(active, node):
    os.kill(node.server.pid, signal.SIGKILL)
    until(lambda: active.read("sys/storage/raft/autopilot/state")["servers"]["b"]["node_status"] == "left")


@compared_with(V0_6)
def test_a_join_token_does_not_evict_a_running_non_voter(release, non_voter):
    reply = non_voter[2]()
    with release.fixed():
        assert not reply.ok


@compared_with(V0_6)
def test_a_join_token_replaces_a_stopped_non_voter(non_voter):
    active, node, join_again = non_voter
    kill_non_voter(active, node)
    assert join_again().ok


@compared_with(V0_6)
def test_promoting_a_stopped_node_does_not_end_the_cluster(release, non_voter):
    active, node, _ = non_voter
    kill_non_voter(active, node)
    active.call("POST", "sys/storage/raft/promote", {"server_id": "b"})
    reply = active.call("POST", "auth/token/create")
    with release.fixed():
        assert reply.ok


@compared_with(V0_6)
def test_a_node_can_be_promoted_immediately_after_it_has_joined(non_voter):
    active, node, join_again = non_voter
    kill_non_voter(active, node)
    join_again()
    assert active.call("POST", "sys/storage/raft/promote", {"server_id": "b"}).ok


def wait_for_health_to_settle(api):
    """Wait until the node has had no leader for five seconds, which is how long it holds each request."""
    for _ in range(2):
        assert api.call("POST", "auth/token/create").status == 503


@compared_with(V0_2)
def test_a_node_without_a_quorum_fails_the_check_of_a_load_balancer(release, standby):
    api, cut_off = standby
    cut_off()
    wait_for_health_to_settle(api)
    status = api.call("GET", "sys/health?standbyok=true&perfstandbyok=true").status
    on_request = api.call("GET", "sys/health?perfstandbyok=true&sealedcode=204&haunhealthycode=500").status
    with release.fixed():
        assert (status, on_request) == (474, 500)


@compared_with(V0_2)
def test_a_node_without_a_quorum_passes_a_liveness_probe(standby):
    api, cut_off = standby
    cut_off()
    wait_for_health_to_settle(api)
    probe = "sys/health?standbyok=true&perfstandbyok=true&sealedcode=204&uninitcode=204"
    assert api.call("GET", probe).status == 200
    assert api.call("GET", f"{probe}&removedcode=204&haunhealthycode=204").ok  # from the Helm chart of 0.2.0


def seconds_until_campaign(release, tmp_path, preparation):
    """Run a Raft node of ``release`` on simulated time, and return how long it waits after ``preparation``."""
    script = f"""
from caveau.storage.raft.transport.messages import PreVote, StaleTermResponse
from caveau.tests.storage.raft.consensus.node import Node, message_types
node = Node()
{preparation}
start = node.now
while PreVote not in message_types(node.advance_time(0.01)):
    pass
print(node.now - start)
"""
    return float(subprocess.check_output([*release.python, "-c", script], cwd=tmp_path, timeout=240))


@compared_with(V0_2)
def test_a_deposed_leader_waits_for_its_successor(release, tmp_path):
    deposed = "node.win_election(); node.now += 10; node.step('b', StaleTermResponse(node.raft.term + 1))"
    seconds = seconds_until_campaign(release, tmp_path, deposed)
    with release.fixed():
        assert 0.8 <= seconds <= 1.6


@compared_with(V0_2)
def test_a_follower_campaigns_after_one_election_timeout(release, tmp_path):
    assert 0.8 <= seconds_until_campaign(release, tmp_path, "node.receive_append(prev=1, prev_term=0, term=2)") <= 1.6


# PostgreSQL


@pytest.fixture
def database(postgresql):
    return postgresql.create_database()


def disconnect(postgresql, database):
    postgresql.psql(f"SELECT pg_terminate_backend(pid) {SESSIONS.format(database)}")


def lock_tables(postgresql, database, seconds):
    """Lock the tables as VACUUM FULL does, and return when they are unlocked again."""
    postgresql.psql(f"LOCK TABLE caveau_store, caveau_leader; SELECT pg_sleep({seconds})", database)


@contextlib.contextmanager
def replaced_server(release, postgresql, database, tmp_path, settings):
    """Yield a server that has lost its database, and a cached token that its replacement has revoked."""
    postgresql.psql(f"CREATE ROLE {database} LOGIN SUPERUSER PASSWORD 'pw'")
    with on_postgresql(release, tmp_path / "a", postgresql.url(database, database, "pw"), settings).running() as old:
        token = old.token("root")
        old.require("GET", "sys/loggers", token=token)
        postgresql.psql(f"ALTER ROLE {database} NOLOGIN")
        disconnect(postgresql, database)
        replacement = on_postgresql(release, tmp_path / "b", postgresql.url(database), settings, old.server.token)
        with replacement.running() as new:
            until(lambda: new.call("POST", "auth/token/revoke", {"token": token}).ok)
            yield old, token


@compared_with(V0_2)
def test_a_revoked_token_cannot_seal_a_node_that_is_cut_off(release, postgresql, database, tmp_path):
    with replaced_server(release, postgresql, database, tmp_path, "ha_enabled = true") as (api, token):
        status = api.call("POST", "sys/seal", token=token).status
    with release.fixed():
        assert status == 503


@compared_with(V0_2)
def test_a_replaced_server_does_not_serve_reads_from_its_cache(release, postgresql, database, tmp_path):
    with replaced_server(release, postgresql, database, tmp_path, "") as (api, token):
        status = api.call("GET", "sys/mounts", token=token).status
    with release.fixed():
        assert status == 503


@compared_with(V0_2)
def test_a_short_outage_fails_no_read(release, postgresql, database, tmp_path):
    with on_postgresql(release, tmp_path, postgresql.url(database)).running() as api:
        api.write("cubbyhole/wifi", {"password": "1"})
        disconnect(postgresql, database)
        assert api.read("cubbyhole/wifi") == {"password": "1"}


@compared_with(V0_2)
def test_a_lock_does_not_use_up_the_connections_of_the_database(release, postgresql, database, tmp_path):
    server = on_postgresql(release, tmp_path, postgresql.url(database), "ha_enabled = true\n max_parallel = 3")
    with server.running(), ThreadPoolExecutor() as background:
        maintenance, counts = background.submit(lock_tables, postgresql, database, 30), []
        until(
            lambda: (
                counts.append(int(postgresql.psql(f"SELECT count(*) {SESSIONS.format(database)}")))
                or maintenance.done()
            )
        )
        maintenance.result()
    with release.fixed():
        assert max(counts) <= 5  # a closed connection can still have its session when the next one opens


@compared_with(V0_2)
def test_a_write_waits_for_a_lock_of_twenty_seconds(release, postgresql, database, tmp_path):
    with (
        on_postgresql(release, tmp_path, postgresql.url(database)).running() as api,
        ThreadPoolExecutor() as background,
    ):
        maintenance = background.submit(lock_tables, postgresql, database, 20)
        until(lambda: postgresql.psql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        api.write("cubbyhole/wifi", {"password": "1"})
        maintenance.result()
        assert api.read("cubbyhole/wifi") == {"password": "1"}


@compared_with(V0_2)
def test_a_server_waits_for_a_database_that_starts_later(release, tmp_path):
    server = on_postgresql(release, tmp_path, f"postgres://caveau@{REFUSING_ADDRESS}/caveau")
    is_running, log = server.start_once(stop_at="waiting to start")
    assert "cannot be reached" in log
    with release.fixed():
        assert is_running


@compared_with(V0_2)
def test_a_server_without_retries_exits_if_its_database_is_down(release, tmp_path):
    server = on_postgresql(release, tmp_path, f"postgres://caveau@{REFUSING_ADDRESS}/caveau", "max_connect_retries = 0")
    is_running, log = server.start_once(stop_at="waiting to start")
    assert (is_running, "cannot be reached" in log) == (False, True)
