"""Host information, version history, and the sanitized configuration."""

from dataclasses import replace

import orjson
import pytest
from caveau import VAULT_VERSION, __version__
from caveau.server.config import ListenerConfig, SealConfig, StorageConfig
from caveau.server.version_history import record_version
from caveau.tests.server.harness import Server


async def test_host_info(server):
    for path in ("sys/host-info", "sys/host-info/"):
        data = (await server.call("read", path)).data
        assert data["timestamp"].endswith("Z")
        assert data["memory"]["total"] > 0


async def test_the_running_version_is_in_the_history(server):
    data = (await server.call("list", "sys/version-history")).data
    assert data["keys"] == [VAULT_VERSION]
    info = data["key_info"][VAULT_VERSION]
    assert info["previous_version"] is None
    assert info["timestamp_installed"].startswith("2025-06-15T")
    assert info["caveau_versions"] == {__version__: info["timestamp_installed"]}
    server.clock.advance(86400 * 30)
    await server.seal()
    await server.unseal()
    assert (await server.call("list", "sys/version-history")).data == data


async def test_an_upgrade_is_appended_to_the_version_history(server):
    older = orjson.dumps(
        [
            {"version": f"{version}+caveau.0.0.{number}", "installed": 1_700_000_000.0 + number, "build_date": "b"}
            for number, version in enumerate(("1.0.0", VAULT_VERSION))
        ]
    )
    history = record_version(older, "date", server.clock.time())
    assert history is not None

    async def write(txn):
        txn.put("core/versions", history)

    await server.tenant.store.run(write)
    data = (await server.call("list", "sys/version-history")).data
    assert data["keys"] == ["1.0.0", VAULT_VERSION]
    info = data["key_info"][VAULT_VERSION]
    assert (info["previous_version"], info["timestamp_installed"]) == ("1.0.0", "2023-11-14T22:13:21Z")
    assert list(info["caveau_versions"]) == ["0.0.1", __version__]
    assert record_version(history, "date", 0) is None


@pytest.mark.advisory("GHSA-3237-j65r-m5rp")
async def test_settings_are_shown_without_secrets():
    server = await Server(
        storage=StorageConfig(type="inmem", options={"password": "hunter2"}),
        seals=(SealConfig(type="static", options={"current_key": "hunter2"}),),
        listeners=(ListenerConfig(tls_acme_eab_key_id="kid", tls_acme_eab_mac_key="hunter2"),),
        default_lease_ttl=60.0,
    ).start()
    config = (await server.call("read", "sys/config/state/sanitized")).data
    assert config["default_lease_ttl"] == 60
    assert len(config["listeners"]) == 1
    assert config["storage"]["type"] == "inmem"
    assert config["seals"] == [{"type": "static", "name": "static", "priority": 0, "disabled": False}]
    assert b"hunter2" not in orjson.dumps(config)
    await server.core.stop()


async def test_settings_of_a_cluster_are_shown_without_secrets(server, monkeypatch):
    options = {"path": "/data", "node_id": "n1", "retry_join": "hunter2"}
    monkeypatch.setattr(
        server.core, "config", replace(server.core.config, storage=StorageConfig(type="raft", options=options))
    )
    config = (await server.call("read", "sys/config/state/sanitized")).data
    assert config["storage"]["raft"] == {"max_entry_size": "", "node_id": "n1", "path": "/data"}
    assert config["seals"][0]["type"] == "shamir"
    assert b"hunter2" not in orjson.dumps(config)
