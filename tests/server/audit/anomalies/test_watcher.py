"""A server detects anomalies in its own requests, and persists what it has learned about its clients."""

import gc
import logging
import weakref
from types import SimpleNamespace

import orjson
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.audit.anomalies import tally
from caveau.server.audit.anomalies.access import Access
from caveau.server.config import ServerConfig
from caveau.server.config.model import AnomalyDetectionConfig
from caveau.server.process.workers.pool import WorkerPool
from caveau.tests.server.audit.conftest import AuditedServer
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually

HOUR = 3600.0


@pytest.fixture
async def server():
    server = await Server(anomaly_detection=AnomalyDetectionConfig(min_refusals=3)).start(("kv-v2",))
    await AuditedServer(server).enable()
    await server.policy("app", 'path "kv-v2/*" { capabilities = ["read"] }')
    for name in "abx":
        await server.call("update", f"kv-v2/data/{name}", {"data": {"v": name}})
    yield server
    await server.core.stop()


async def read_secrets(server, token, *names, address="10.0.0.1"):
    """Read the named secrets, and let the detector process the requests."""
    for name in names:
        await server.call("read", f"kv-v2/data/{name}", token=token, remote_address=address)
    await server.core.anomalies.process()


async def learn(server, token, days=4):
    """Simulate ``days`` of normal hourly reads, from which the detector learns a baseline."""
    for _ in range(days * 24):
        server.clock.advance(HOUR)
        await read_secrets(server, token, "a", "b")


async def list_anomalies(server):
    """Close the current period and return the anomalies so far, as kind, identity, address and reason."""
    await server.core.anomalies.process()
    server.clock.advance(HOUR)
    await server.core.anomalies.process()
    anomalies = (await server.call("read", "sys/anomalies")).data["anomalies"]
    return [(anomaly["kind"], anomaly["identity"], anomaly["address"], anomaly["reason"]) for anomaly in anomalies]


async def test_a_finding_is_an_event_a_metric_and_a_line_in_the_log(server, caplog):
    token = await server.token(["app"], display_name="app")
    await learn(server, token)
    assert await list_anomalies(server) == []
    with caplog.at_level(logging.WARNING):
        await read_secrets(server, token, "a", "x", address="8.8.8.8")
        network, path = await list_anomalies(server)
    since = "since 2025-06-15"
    assert path == ("path", "token-app (app)", "8.8.8.8",
                    f"read kv-v2/data/x for the first time, after reading only 2 others {since}")  # fmt: skip
    assert network == ("network", "token-app (app)", "8.8.8.8",
                       f"sent a request from 8.8.0.0/16 for the first time; {since}, it has only used "
                       "private networks")  # fmt: skip
    assert [record.getMessage() for record in caplog.records] == [f"unusual: {path[3]}", f"unusual: {network[3]}"]
    assert caplog.records[0].values == {"kind": "path", "identity": "token-app (app)", "address": "8.8.8.8"}
    counted = {(counter.key.name, counter.key.labels): counter.value for counter in server.core.metrics.all_counters()}
    assert counted["audit.anomaly", (("kind", "path"),)] == 1


async def test_failed_logins_and_denied_requests_are_counted(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    token = await server.token(["default"])
    for number in range(3):
        with pytest.raises((PermissionDenied, InvalidRequest)):
            await server.call("update", "auth/userpass/login/eve", {"password": "x"}, "", remote_address="10.0.0.9")
        with pytest.raises(PermissionDenied):
            await server.call("read", f"kv-v2/data/{number}", token=token)
    assert await list_anomalies(server) == [
        ("refusals", "token", "127.0.0.1", "3 requests were denied in 5 minutes, the last one for kv-v2/data/2; "
         "before, there were none"),
        ("refusals", "", "10.0.0.9", "3 requests were denied in 5 minutes, the last one for "
         "auth/userpass/login/eve; before, there were none"),
    ]  # fmt: skip


async def test_requests_to_worker_processes_are_counted(server):
    refused = Access(server.clock.time(), "", "app", "read", "", "kv-v2/data/a", "kv-v2/", "10.0.0.1", refused=True)
    message = orjson.loads(orjson.dumps(["answered", [[tuple(refused), 3]]]))
    WorkerPool.handle_message(SimpleNamespace(_core=server.core), message, -1)
    assert [anomaly[0] for anomaly in await list_anomalies(server)] == ["refusals"]


async def test_a_restarted_server_still_knows_its_clients(server):
    token = await server.token(["app"])
    await learn(server, token)
    await list_anomalies(server)
    await server.seal()
    restarted = Server(server.store)
    restarted.clock.now, restarted.keys, restarted.root = server.clock.now, server.keys, server.root
    await restarted.unseal()
    await restarted.core.anomalies.loaded.wait()
    await read_secrets(restarted, token, "a", "b", "x")
    assert [anomaly[0] for anomaly in await list_anomalies(restarted)] == ["path"]
    await restarted.seal()


async def test_requests_succeed_and_count_as_missed_if_the_tally_is_full(server, monkeypatch):
    monkeypatch.setattr(tally, "_MAX_ENTRIES", 0)
    assert (await server.call("read", "kv-v2/data/a")).data
    assert server.core.anomalies.tally.missed == 1


async def test_the_detection_can_be_disabled():
    server = await Server(anomaly_detection=AnomalyDetectionConfig(disabled=True)).start()
    assert server.core.audit.on_completed is None
    with pytest.raises(InvalidRequest, match="anomaly_detection is disabled"):
        await server.call("read", "sys/anomalies")
    await server.seal()


def test_the_detection_is_enabled_by_default():
    assert not ServerConfig().anomaly_detection.disabled


async def test_a_timeout_while_saving_the_state_is_logged(server, caplog, monkeypatch):
    await server.core.anomalies.loaded.wait()
    await read_secrets(server, server.root, "a")
    monkeypatch.setattr("caveau.server.audit.anomalies.watcher._SAVE_TIMEOUT_SECONDS", 0)
    with caplog.at_level(logging.INFO, "caveau"):
        await server.seal()
    assert "failed to store the client baselines: timed out" in caplog.text


async def test_unprocessed_requests_do_not_keep_decrypted_entries_after_a_seal(server):
    store = weakref.ref(server.tenant.store)
    await server.call("read", "kv-v2/data/a", token=await server.token(["app"]))
    await server.call("update", "sys/seal")

    def is_freed():
        gc.collect()
        return store() is None

    await eventually(is_freed)
