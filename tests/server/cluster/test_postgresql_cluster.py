"""Server processes that form a cluster on PostgreSQL. ``test_faults.py`` has the tests that run on Raft too."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.parse import urlsplit

import pytest
from caveau.tests.server.cluster.postgresql_servers import Servers, api_address
from caveau.tests.server.running import port_of
from caveau.tests.support import released
from caveau.tests.support.databases import pgbouncer
from caveau.tests.support.waiting import until
from websockets.sync.client import connect

pytestmark = pytest.mark.slow

ACTIVE, STANDBY, DISCONNECTED, SEALED = 200, 429, 474, 503


@pytest.fixture
def database(postgresql):
    return postgresql.create_database()


@pytest.fixture
def servers(tmp_path, postgresql, database):
    servers = Servers(tmp_path, postgresql.url(database))
    yield servers
    servers.kill_all()
    assert not any(servers.url in server.log for server in servers.processes)


def active_first(servers, *pair):
    """Return both servers with the active one first."""
    healths = []
    until(
        lambda: healths.append([servers.health(server) for server in pair]) or sorted(healths[-1]) == [ACTIVE, STANDBY]
    )
    return pair if healths[-1][0] == ACTIVE else pair[::-1]


def test_a_standby_serves_clients_and_takes_over_without_being_unsealed_again(servers):
    first = servers.add("worker_processes = 1")
    cluster_address = urlsplit(servers.call(first, "GET", "sys/leader")["leader_cluster_address"])
    with pytest.raises(ConnectionRefusedError):  # a single server opens no cluster port
        socket.create_connection(("127.0.0.1", cluster_address.port), timeout=60).close()
    pair = first, servers.add("worker_processes = 1")
    for number in range(10):
        servers.call(pair[number % 2], "POST", "kv/a", {"number": number})
        for server in pair:
            assert servers.call(server, "GET", "kv/a")["data"] == {"number": number}

    def status_is_consistent():
        active, standby = active_first(servers, *pair)
        leaders = [servers.call(server, "GET", "sys/leader") for server in (active, standby)]
        nodes = servers.call(standby, "GET", "sys/ha-status")["nodes"]
        return [(leader["ha_enabled"], leader["is_self"], leader["leader_address"]) for leader in leaders] == [
            (True, True, api_address(active)),
            (True, False, api_address(active)),
        ] and {node["api_address"]: node["active_node"] for node in nodes} == {
            api_address(active): True,
            api_address(standby): False,
        }

    until(status_is_consistent)
    active, standby = active_first(servers, *pair)
    for query in ("standbyok=true", "perfstandbyok=true", "standbycode=200", "performancestandbycode=200"):
        assert servers.send(standby, "GET", f"sys/health?{query}")[0] == 200, query
    url = f"ws://127.0.0.1:{port_of(standby)}/v1/sys/events/subscribe/kv*?json=true"
    with connect(url, additional_headers={"X-Vault-Token": servers.token}, proxy=None, open_timeout=60) as events:
        servers.call(active, "POST", "kv/watched", {"a": "b"})
        assert json.loads(events.recv(60))["data"]["event"]["metadata"]["path"] == "kv/watched"

    servers.call(standby, "POST", "sys/step-down")
    servers.wait_for_health(standby, ACTIVE)
    servers.call(standby, "POST", "sys/seal")
    assert servers.health(standby) == SEALED
    servers.wait_for_health(active, ACTIVE)
    servers.unseal(standby)
    assert active.end() == 0
    servers.wait_for_health(standby, ACTIVE)
    assert servers.call(standby, "GET", "kv/a")["data"] == {"number": 9}


def test_new_keys_and_a_restored_snapshot_reach_the_standby(servers, tmp_path):
    first, second = servers.add(), servers.add()
    for path in ("sys/rotate", "sys/rotate/root", "sys/rotate"):
        servers.call(first, "POST", path)
    nonce = servers.call(second, "POST", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1})["nonce"]
    servers.key = servers.call(second, "POST", "sys/rekey/update", {"key": servers.key, "nonce": nonce})["keys"][0]
    servers.call(second, "POST", "kv/a", {"in": "the snapshot"})
    third = servers.add()
    snapshot = servers.call(third, "GET", "sys/storage/raft/snapshot", raw=True)
    servers.call(first, "POST", "kv/a", {"in": "a later write"})
    servers.call(first, "POST", "sys/mounts/later", {"type": "kv"})
    assert servers.call(second, "GET", "kv/a")["data"] == {"in": "a later write"}

    schedule = {"interval": "1h", "storage_type": "local", "path_prefix": str(tmp_path / "snapshots")}
    servers.call(second, "POST", "sys/storage/raft/snapshot-auto/config/hourly", schedule)
    until(lambda: list((tmp_path / "snapshots").glob("*.snap")), problem=lambda: first.log)

    servers.call(second, "POST", "sys/storage/raft/snapshot", snapshot)
    for server in (first, second, third):
        assert servers.call(server, "GET", "kv/a")["data"] == {"in": "the snapshot"}
        assert "later/" not in servers.call(server, "GET", "sys/mounts")["data"]


@pytest.mark.long
def test_a_snapshot_initializes_another_database_in_which_a_standby_finds_damage(servers, postgresql):
    source = servers.add()
    servers.call(source, "POST", "kv/a", {"a": "b"})
    snapshot = servers.call(source, "GET", "sys/storage/raft/snapshot", raw=True)
    target_database = postgresql.create_database()
    servers.url = postgresql.url(target_database)
    active = servers.launch().started()
    servers.call(active, "POST", "sys/storage/raft/snapshot-force", snapshot)
    servers.unseal(active)
    standby = servers.add()
    assert servers.call(standby, "GET", "kv/a")["data"] == {"a": "b"}

    def verify():
        servers.call(standby, "POST", "sys/storage/verify")
        until(lambda: not servers.call(standby, "GET", "sys/storage/verify")["data"]["running"])
        return [
            problem["subject"] for problem in servers.call(standby, "GET", "sys/storage/verify")["data"]["problems"]
        ]

    assert verify() == []  # the cluster's own rows are not entries
    damage = "UPDATE caveau_store SET value = value || 'x' WHERE key LIKE '%/a' RETURNING convert_from(key, 'UTF8')"
    damaged_key = postgresql.psql(damage, target_database).splitlines()[0]
    assert verify() == [damaged_key]


def test_a_database_outage_neither_seals_nor_stops_a_server(servers, postgresql, database):
    first = servers.add()  # sets the cluster up, which must not be interrupted
    servers.call(first, "POST", "kv/a", {"written": "before"})
    assert first.end() == 0
    servers.multiplier = 1
    pair = servers.add(), servers.add()
    postgresql.stop("immediate")
    try:
        servers.multiplier = 10
        late = servers.launch()
        for server in pair:
            servers.wait_for_health(server, DISCONNECTED)
            assert servers.send(server, "GET", "kv/a")[0] == 503
            assert servers.call(server, "GET", "sys/seal-status")["sealed"] is False
            assert servers.call(server, "GET", "sys/seal-status")["problem_count"]
        late.wait_for(lambda: "Listener 1" in late.out)
        assert servers.send(late, "GET", "sys/health?sealedcode=204")[0] == 204
        assert [servers.send(late, "GET", path)[0] for path in ("kv/a", "sys/seal-status")] == [503, 503]
    finally:
        postgresql.start()
    assert servers.call(late.started(), "GET", "sys/seal-status")["initialized"] is True
    for server in pair:
        assert servers.call(server, "GET", "kv/a")["data"] == {"written": "before"}
        servers.call(server, "POST", "kv/b", {"written": "after"})
        servers.wait_for_problems(server)

    postgresql.psql("UPDATE caveau_leader SET commits = 0", database)  # like a promoted replica that is behind
    for server in pair:
        until(lambda server=server: b"has lost acknowledged writes" in servers.send(server, "GET", "kv/a")[2])
        assert servers.health(server) == DISCONNECTED
        assert server.end() == 0


@pytest.mark.parametrize(
    "config",
    [pytest.param("disable_clustering = true", marks=pytest.mark.long), 'cluster_addr = "https://127.0.0.1:{port}"'],
)
def test_a_standby_redirects_if_it_cannot_forward(servers, postgresql, config):
    """The second configuration advertises a port on which the server does not listen: that of the test's database."""
    config = config.format(port=postgresql.port)
    pair = servers.add(config), servers.add(config)

    def is_redirected():
        active, standby = active_first(servers, *pair)
        status, headers, _ = servers.send(standby, "POST", "kv/a?b=c", {"a": "b"})
        return (status, headers.get("Location")) == (307, f"{api_address(active)}/v1/kv/a?b=c")

    until(is_redirected)
    if "cluster_addr" in config:
        active, standby = active_first(servers, *pair)
        servers.wait_for_problems(standby, "forwarding")
        assert active.end() == 0
        servers.wait_for_problems(standby)


def test_a_cluster_certificate_that_cannot_be_renewed_is_reported(servers, tmp_path):
    (scratch := tmp_path / "scratch").mkdir()
    servers.environ["TMPDIR"] = str(scratch)
    without_memfd = (
        "import os, runpy, sys; vars(os).pop('memfd_create', 0); del sys.argv[1:4]; "
        "runpy.run_module('caveau', run_name='__main__')"
    )
    server = servers.add(wrapper=(sys.executable, "-c", without_memfd))
    scratch.rename(tmp_path / "away")  # a new certificate then needs a temporary file
    servers.call(server, "POST", "sys/rotate/root")
    servers.wait_for_problems(server, "maintenance")
    scratch.mkdir()
    servers.wait_for_problems(server)


def test_status_on_a_standby_shows_the_problems_of_the_active_node(servers, tmp_path):
    active, standby = active_first(servers, servers.add(), servers.add())
    (tmp_path / f"server{servers.processes.index(active)}/caveau.hcl").write_text("listener {")
    active.process.send_signal(signal.SIGHUP)
    servers.wait_for_problems(standby, "configuration files", path="sys/problems/active-node")
    servers.wait_for_problems(standby)
    environ = os.environ | {"HOME": str(tmp_path), "VAULT_ADDR": api_address(standby), "VAULT_TOKEN": servers.token}
    controller, terminal = os.openpty()
    with open(controller), open(terminal, "w") as stdout:
        command = sys.executable, "-m", "caveau", "status"
        status = partial(subprocess.run, command, env=environ, cwd=tmp_path, stdout=stdout, stderr=subprocess.PIPE)
        until(lambda: b"The active node has 1 problem" in status().stderr)  # it gives up quickly on a busy server


def test_clients_are_not_redirected_to_an_address_that_was_changed_in_the_database(servers, postgresql, database):
    pair = servers.add("disable_clustering = true"), servers.add("disable_clustering = true")
    active, standby = active_first(servers, *pair)

    def redirect():
        return servers.send(standby, "POST", "kv/a", {"a": "b"})[1].get("Location")

    def address_macs():
        heartbeats = "SELECT convert_from(value, 'UTF8') FROM caveau_store WHERE position('members/'::bytea in key) = 2"
        return set(re.findall(r'"mac": ?"(\w+)"', postgresql.psql(heartbeats, database)))

    until(lambda: len(address_macs()) == 2)
    old_macs = address_macs()
    servers.call(active, "POST", "sys/rotate/root")
    until(lambda: len(address_macs() - old_macs) == 2)  # Each server switches to the new key in the background.
    until(lambda: redirect() == f"{api_address(active)}/v1/kv/a")
    postgresql.psql(
        "CREATE FUNCTION tamper() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN"
        " NEW.value = replace(convert_from(NEW.value, 'UTF8'), 'http://127.0.0.1', 'http://127.0.0.2');"
        " RETURN NEW; END $$;"
        " CREATE TRIGGER tamper BEFORE UPDATE ON caveau_store FOR EACH ROW"
        " WHEN (position('members/'::bytea in NEW.key) = 2) EXECUTE FUNCTION tamper()",
        database,
    )
    until(lambda: servers.call(standby, "GET", "sys/leader")["leader_address"] != api_address(active))
    assert servers.call(standby, "GET", "sys/leader")["leader_address"] == ""
    assert redirect() is None


def test_a_sealed_server_does_not_redirect_to_an_address_that_it_cannot_verify(servers):
    active, sealed = servers.add(), servers.launch().started()
    until(lambda: servers.call(sealed, "GET", "sys/leader")["leader_address"] == api_address(active))
    for path in ("kv/a", "sys/health", "sys/health?standbyok=true"):
        status, headers, _ = servers.send(sealed, "GET", path)
        assert (status, headers.get("Location")) == (SEALED, None), path


def test_servers_that_start_together_initialize_once_and_all_auto_unseal(servers):
    config = f"""
        seal "static" {{
          current_key_id = "1"
          current_key    = "{"ab" * 32}"
        }}
        initialize "setup" {{
          request "mount" {{
            operation = "update"
            path      = "sys/mounts/kv"
            data      = {{ type = "kv" }}
          }}
        }}
    """
    launched = [servers.launch(config) for _ in range(3)]
    for server in launched:
        servers.wait_for_health(server.started(), ACTIVE, STANDBY)
    assert sum("initialized automatically" in server.log for server in launched) == 1


def test_a_standby_takes_over_behind_a_full_pgbouncer(servers, postgresql):
    with pgbouncer(postgresql, mode="session", size=6) as port:  # only the connections that two servers keep open
        servers.url = servers.url.replace(f":{postgresql.port}/", f":{port}/")
        pair = servers.add(), servers.add()
        servers.call(pair[1], "POST", "kv/a", {"a": "b"})
        active, standby = active_first(servers, *pair)
        with ThreadPoolExecutor(20) as clients:
            listings = clients.map(lambda _: servers.call(standby, "LIST", "kv/")["data"]["keys"], range(40))
            assert list(listings) == [["a"]] * 40
        active.end(signal.SIGKILL)
        servers.wait_for_health(standby, ACTIVE)
        assert servers.call(standby, "GET", "kv/a")["data"] == {"a": "b"}


def test_servers_of_two_releases_form_one_cluster(servers):
    as_released = tuple(released.command(released.NEWEST)[:2])
    pair = servers.add(wrapper=as_released), servers.add()
    for number, leader in enumerate(pair):
        while active_first(servers, *pair)[0] is not leader:
            servers.send(leader, "POST", "sys/step-down")
        for writer in pair:
            servers.call(writer, "POST", "kv/a", {"number": number, "port": port_of(writer)})
            for reader in pair:
                assert servers.call(reader, "GET", "kv/a")["data"] == {"number": number, "port": port_of(writer)}


def test_a_handover_key_without_its_hmac_gets_no_root_key(servers, postgresql, database):
    active = servers.add()
    postgresql.psql(
        "CREATE FUNCTION tamper() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN"
        """ NEW.value = replace(convert_from(NEW.value, 'UTF8'), '"handover_mac"', '"other"');"""
        " RETURN NEW; END $$;"
        " CREATE TRIGGER tamper BEFORE INSERT OR UPDATE ON caveau_store FOR EACH ROW"
        " WHEN (position('members/'::bytea in NEW.key) = 2) EXECUTE FUNCTION tamper()",
        database,
    )
    standby = servers.add()
    nonce = servers.call(active, "POST", "sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1})["nonce"]
    servers.call(active, "POST", "sys/rekey/update", {"key": servers.key, "nonce": nonce})
    until(lambda: "unseal it again" in standby.log, problem=lambda: standby.log)
