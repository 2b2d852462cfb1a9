"""``operator verify``, and how the other commands report damage."""

import asyncio
import json
import sqlite3
from contextlib import closing

import hvac
import pytest
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.seal.init import initialize
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.static import StaticSeal
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import caveau_server_sealed

from ...server.damaging import damage
from ...server.snapshots.snapshotting import KINDS, on_disk, put, save

NAME = "kv-v2/family/wifi, version 1"


def stopped_server(kind, directory):
    """Create a data directory with a damaged secret, snapshots from before and after the damage, and a key file."""

    async def create():
        async with on_disk(kind, directory / "data") as server:
            await put(server, "family/wifi", "1")
            complete = await save(server)
            await damage(server, "wifi/1")
            return {"complete.snap": complete, "incomplete.snap": await save(server), "keys": server.keys[0].encode()}

    for name, content in asyncio.run(create()).items():
        (directory / name).write_bytes(content)


@pytest.mark.parametrize("kind", KINDS)
def test_a_stopped_server_is_verified_without_changing_it(caveau, tmp_path, kind):
    stopped_server(kind, tmp_path)
    data = tmp_path / "data"
    files = {file: file.read_bytes() for file in data.iterdir() if file.is_file()}
    without_keys = caveau("operator", "verify", str(data))
    assert without_keys.code == 0
    assert "The entries were not decrypted" in without_keys.out
    result = caveau("operator", "verify", f"-keys-file={tmp_path}/keys", str(data))
    assert result.code == 2
    assert result.out.startswith(f"Damaged entry: {NAME}\n")
    assert {file: file.read_bytes() for file in data.iterdir() if file.is_file()} == files


def test_snapshots_are_verified(caveau, tmp_path, monkeypatch):
    stopped_server("sqlite", tmp_path)
    monkeypatch.chdir(tmp_path)
    assert caveau("operator", "verify", "-keys-file=keys", "complete.snap").code == 0
    result = caveau("operator", "verify", "-format=json", "-keys-file=keys", "incomplete.snap")
    assert (result.code, json.loads(result.out)["problems"][-1]["name"]) == (2, NAME)
    inspected = caveau("operator", "raft", "snapshot", "inspect", "-keys-file=keys", "incomplete.snap")
    assert inspected.code == 2
    assert NAME in inspected.err
    (tmp_path / "short.snap").write_bytes((tmp_path / "complete.snap").read_bytes()[:-200])
    assert caveau("operator", "verify", "short.snap").code == 2
    assert caveau("operator", "verify", "missing.snap").code == 1
    without_keys = caveau("operator", "verify", "incomplete.snap")
    assert (without_keys.code, "the snapshot is incomplete" in without_keys.out) == (2, True)


def test_progress_is_shown_on_a_terminal(caveau, tmp_path, monkeypatch):
    stopped_server("sqlite", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("caveau.cli.commands.operator_verify._MIN_ENTRIES_FOR_BAR", 1)
    monkeypatch.setattr("caveau.cli.commands.operator_verify._ENTRIES_PER_REDRAW", 1)
    assert caveau("operator", "verify", "-keys-file=keys", "complete.snap").err == ""
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    assert f"[{'#' * 30}]" in caveau("operator", "verify", "-keys-file=keys", "complete.snap").err


def test_diagnose_reports_a_damaged_file(caveau, tmp_path):
    stopped_server("sqlite", tmp_path)
    with (tmp_path / "data/caveau.sqlite3").open("r+b") as file:
        file.seek(4096)
        file.write(bytes(4096))
    config = tmp_path / "server.hcl"
    config.write_text(f'storage "sqlite" {{ path = "{tmp_path}/data" }}\nlistener "tcp" {{ tls_disable = true }}')
    result = caveau("operator", "diagnose", "-skip=listener", f"-config={config}")
    assert result.code == 1
    assert "caveau operator repair" in " ".join(result.out.split())


@pytest.mark.slow
def test_a_running_server_is_verified_and_repaired_from_a_snapshot(caveau, tmp_path, monkeypatch):
    config = f"""
        storage "sqlite" {{ path = "{tmp_path}/data" }}
        listener "tcp" {{
          address     = "127.0.0.1:$PORT"
          tls_disable = true
        }}
    """
    monkeypatch.chdir(tmp_path)
    with caveau_server_sealed(config) as server:
        client = hvac.Client(url=server.address)
        init = client.sys.initialize(1, 1)
        client.sys.submit_unseal_keys(init["keys"])
        client.adapter.close()
        monkeypatch.setenv("VAULT_ADDR", server.address)
        monkeypatch.setenv("VAULT_TOKEN", init["root_token"])
        caveau("secrets", "enable", "kv")
        caveau("secrets", "enable", "kv-v2")
        caveau("kv", "put", "kv/wifi", "password=1")
        caveau("kv", "put", "kv-v2/door", "code=2")
        assert caveau("operator", "raft", "snapshot", "save", "complete.snap").code == 0
        assert caveau("operator", "verify").code == 0
        assert caveau("operator", "verify", "data").code == 1
        with closing(sqlite3.connect(tmp_path / "data/caveau.sqlite3", isolation_level=None)) as database:
            database.execute("UPDATE kv SET v = zeroblob(50) WHERE k LIKE '%/wifi'")

        result = caveau("operator", "verify")
        assert (result.code, result.out.splitlines()[0]) == (2, "Damaged entry: kv/wifi")
        status = caveau("status")
        assert (status.code, "Storage Damaged" in status.out, "caveau operator verify" in status.err) == (0, True, True)
        assert caveau("operator", "raft", "snapshot", "save", "incomplete.snap").code == 2
        assert "-allow-incomplete" in caveau("operator", "raft", "snapshot", "restore", "incomplete.snap").err
        assert caveau("operator", "raft", "snapshot", "restore", "-allow-incomplete", "incomplete.snap").code == 0

        for own_snapshot in tmp_path.glob("data/*.snap"):  # on a slow machine, the server has taken one by now
            own_snapshot.unlink()
        (tmp_path / "snapshots").mkdir()
        (tmp_path / "snapshots/daily.snap").write_bytes(b"damaged")
        assert "a snapshot was not used" in " ".join(caveau("operator", "verify", "-repair").out.split())
        repaired = caveau("operator", "verify", "-repair", "-snapshot=complete.snap")
        assert (repaired.code, repaired.out.splitlines()[0]) == (0, "Restored to its value in the snapshot: kv/wifi")
        assert caveau("kv", "get", "-field=password", "kv/wifi").out == "1"
        assert "Storage Damaged" not in caveau("status").out
        assert "writes may have been lost" in " ".join(repaired.out.split())  # the snapshot may be out of date
        assert caveau("delete", "sys/storage/lost-writes").code == 0

        with closing(sqlite3.connect(tmp_path / "data/caveau.sqlite3", isolation_level=None)) as database:
            database.execute("UPDATE kv SET v = zeroblob(50) WHERE k LIKE '%/policy/default'")
        repair = "operator", "verify", "-repair", "-snapshot=complete.snap"
        withheld = caveau(*repair)
        assert (withheld.code, withheld.out.splitlines()[0]) == (2, "Not restored: policy default")
        assert "-allow-older=NAME" in "".join(withheld.out.split())
        assert "no damaged entry is named" in caveau(*repair, "-allow-older=policy other").err
        assert caveau(*repair, "-allow-older=policy default").code == 0

        uuid = caveau("read", "-field=uuid", "sys/mounts/kv-v2").out
        with closing(sqlite3.connect(tmp_path / "data/caveau.sqlite3", isolation_level=None)) as database:
            for suffix in (f"core/mounts/{uuid}", "metadata/door"):
                database.execute("UPDATE kv SET v = zeroblob(50) WHERE k LIKE ?", (f"%/{suffix}",))
        monkeypatch.setattr("caveau.cli.terminal.confirm", lambda question: True)
        caveau(*repair, typed="")
        assert caveau("kv", "get", "-field=code", "kv-v2/door").out == "2"


@pytest.mark.parametrize("has_second_seal", [False, True])
def test_the_saved_key_of_a_static_seal_is_tested_without_the_configuration(caveau, tmp_path, has_second_seal):
    async def create():
        store, seals = SqliteStore(tmp_path / "data"), {"static": StaticSeal("2026", {"2026": b"a" * 32})}
        if has_second_seal:
            seals["spare"] = StaticSeal("1", {"1": b"b" * 32})
        await store.open()
        server = Server()
        server.core = Core(ServerConfig(), store, SealGroup(seals), clock=server.clock)
        keys = await initialize(server.core.seal, recovery_shares=1, recovery_threshold=1)
        server.root = keys["root_token"]
        snapshot = await save(server)
        await server.core.stop()
        await store.close()
        return snapshot, keys["recovery_keys"][0]

    snapshot, recovery_key = asyncio.run(create())
    (tmp_path / "home.snap").write_bytes(snapshot)

    def verify(key):
        (tmp_path / "key").write_text(f"{key}\n")
        return caveau("operator", "verify", f"-keys-file={tmp_path}/key", f"{tmp_path}/home.snap")

    assert "entries were checked. No damage was found" in verify("61" * 32).out
    rejections = {"63" * 32: "does not open", recovery_key: "does not open", "6161": "64 hexadecimal", "": "no key"}
    for key, message in rejections.items():
        result = verify(key)
        assert (result.code, message in " ".join(result.err.split())) == (1, True)
