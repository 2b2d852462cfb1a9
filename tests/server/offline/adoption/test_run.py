"""The complete migration, from a snapshot to a store that a server can start from."""

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

import pytest
from caveau.common.errors import StoreError
from caveau.server.access.policy.policies import PolicyStore
from caveau.server.config import ListenerConfig, SealConfig, ServerConfig, StorageConfig
from caveau.server.core import Core
from caveau.server.offline import migrate as migration
from caveau.server.offline.adoption.report import Count, Report
from caveau.server.offline.adoption.run import adopt
from caveau.server.process.parts import make_seal, make_store
from caveau.server.seal.shares import ShareConfig
from caveau.storage.migration_marker import check_no_migration
from caveau.storage.vault_data import FileSource, Unreadable, WrongKeys
from caveau.tests.server.offline.adoption.old_data import OldData, mount
from caveau.tests.support.postgresql import Cluster

OLD = {
    "core/mounts/u1": mount("strange/", "no-such-engine", "u1"),
    "logical/u1/a/b": b"kept",
}


@pytest.fixture
def old() -> OldData:
    return OldData(OLD)


def config(storage: StorageConfig, *seals: SealConfig) -> ServerConfig:
    return ServerConfig(storage=storage, listeners=(ListenerConfig(tls_disable=True),), seals=seals)


def sqlite(directory: Path) -> StorageConfig:
    return StorageConfig(type="sqlite", options={"path": str(directory / "new")})


def migrate(old: OldData, new: ServerConfig, directory: Path, shares: Sequence[bytes] = (), **options: bool) -> Report:
    snapshot = old.snapshot(directory / "old.snap")
    return adopt(FileSource(snapshot), new, lambda *_: shares or old.shares, told=lambda *_: None, **options)


async def unseal_and_list_mounts(new: ServerConfig, shares: Sequence[bytes]) -> list[str]:
    """Start a server on the store, unseal it with these keys, and return its mounts."""
    physical, seal = await asyncio.to_thread(make_store, new.storage), make_seal(new)
    await physical.open()
    core = Core(new, physical, seal)
    try:
        await check_no_migration(physical)
        await core.start()
        for share in shares:
            await core.seal.unseal(share.hex())
        root = core.unsealed()
        kept = await root.store.get("namespaces/root/adopted/u1/data/a%2Fb")
        assert kept == b"kept"
        assert core.seal.barrier.keyring.rotation.max_operations == 3_000_000_000
        return [entry.point for entry in root.router]
    finally:
        await core.stop()
        await physical.close()
        await seal.close()


def test_the_old_unseal_keys_unseal_the_new_server(old: OldData, tmp_path: Path) -> None:
    new = config(sqlite(tmp_path))
    report = migrate(old, new, tmp_path)
    assert list(report.preserved) == ["strange/"]
    assert "sys/" in asyncio.run(unseal_and_list_mounts(new, old.shares[1:]))


def test_the_configured_seal_unseals_the_new_server(old: OldData, tmp_path: Path) -> None:
    seal = SealConfig(type="static", options={"current_key": "00" * 32, "current_key_id": "1"})
    new = config(sqlite(tmp_path), seal)
    migrate(old, new, tmp_path)
    assert "sys/" in asyncio.run(unseal_and_list_mounts(new, ()))


@pytest.mark.parametrize("kind", ["raft", "postgresql"])
def test_other_stores(old: OldData, tmp_path: Path, kind: str, request: pytest.FixtureRequest) -> None:
    if kind == "raft":
        storage = StorageConfig(type="raft", options={"path": str(tmp_path / "raft"), "node_id": "one"})
    else:
        cluster: Cluster = request.getfixturevalue("postgresql")
        storage = StorageConfig(type="postgresql", options={"connection_url": cluster.url(cluster.create_database())})
    new = config(storage)
    migrate(old, new, tmp_path)

    async def check_store() -> None:
        store = await asyncio.to_thread(make_store, storage)
        await store.open()
        try:
            await check_no_migration(store)
            assert await store.list("namespaces/root/adopted/u1/data/") == ["a%2Fb"]
        finally:
            await store.close()

    asyncio.run(check_store())


def test_objects_missing_from_the_new_store_are_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate a policy that is lost during the migration."""
    policies = {f"sys/policy/{name}": {"Raw": 'path "x" {}'} for name in ("app", "lost")}
    save = PolicyStore.save
    monkeypatch.setattr(PolicyStore, "save", lambda *args, **_: None if args[2].policy.name == "lost" else save(*args))
    new = config(sqlite(tmp_path))
    with pytest.raises(StoreError, match="missing in the new store: sys/policies/acl/lost"):
        migrate(OldData(OLD | policies), new, tmp_path)
    monkeypatch.undo()
    assert migrate(OldData(OLD | policies), new, tmp_path).counts["policies"] == Count(2, 2)


def test_the_directory_of_one_of_several_nodes_may_not_be_the_latest(
    old: OldData, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(FileSource, "node_count", lambda _: 3)
    assert "one of 3 nodes" in migrate(old, config(sqlite(tmp_path)), tmp_path).warnings[-1].reason


def test_a_dry_run_writes_nothing(old: OldData, tmp_path: Path) -> None:
    assert migrate(old, config(sqlite(tmp_path)), tmp_path, dry_run=True).preserved
    assert not (tmp_path / "new").exists()


def test_a_store_with_data_is_rejected(old: OldData, tmp_path: Path) -> None:
    new = config(sqlite(tmp_path))
    migrate(old, new, tmp_path)
    with pytest.raises(StoreError, match="not empty"):
        migrate(old, new, tmp_path)
    assert asyncio.run(unseal_and_list_mounts(new, old.shares[:2]))


def test_wrong_keys_and_torn_files_leave_the_store_empty(old: OldData, tmp_path: Path) -> None:
    new = config(sqlite(tmp_path))
    with pytest.raises(WrongKeys, match="do not match this data"):
        migrate(old, new, tmp_path, OldData({}).shares)
    with pytest.raises(WrongKeys, match="2 different unseal keys are required, and 1 were given"):
        migrate(old, new, tmp_path, old.shares[:1] * 2)
    whole = old.snapshot(tmp_path / "torn.snap").read_bytes()
    (tmp_path / "torn.snap").write_bytes(whole[: len(whole) // 2])
    with pytest.raises(Unreadable, match="not a complete snapshot"):
        adopt(FileSource(tmp_path / "torn.snap"), new, lambda *_: old.shares, told=lambda *_: None)
    migrate(old, new, tmp_path)


def test_the_copy_of_an_interrupted_migration_is_rejected(old: OldData, tmp_path: Path) -> None:
    old.put("core/cluster/local/info", {"name": "vault-cluster-1"})  # This entry is copied before tokens and policies.
    with pytest.raises(Unreadable, match="the old data is incomplete"):
        migrate(old, config(sqlite(tmp_path)), tmp_path)


def migrate_and_interrupt(old: OldData, new: ServerConfig, directory: Path) -> None:
    """Run the migration and simulate Ctrl-C while it writes the new store."""

    def on_progress(step: str, number: int) -> None:
        if step == "writing the new store":
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        adopt(FileSource(old.snapshot(directory / "old.snap")), new, lambda *_: old.shares, told=on_progress)


def test_after_an_interruption_the_store_is_empty(old: OldData, tmp_path: Path) -> None:
    new = config(sqlite(tmp_path))
    migrate_and_interrupt(old, new, tmp_path)

    async def list_keys() -> list[str]:
        store = await asyncio.to_thread(make_store, new.storage)
        await store.open()
        try:
            return await store.list("")
        finally:
            await store.close()

    assert asyncio.run(list_keys()) == []


def test_no_server_starts_after_a_kill_and_the_next_migration_starts_over(
    old: OldData, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    new = config(sqlite(tmp_path))

    async def killed(plan: migration.Plan) -> int:
        return 0

    with monkeypatch.context() as patch:
        patch.setattr(migration, "reset", killed)
        migrate_and_interrupt(old, new, tmp_path)
    with pytest.raises(StoreError, match="caveau operator adopt"):
        asyncio.run(unseal_and_list_mounts(new, ()))
    migrate(old, new, tmp_path)
    assert asyncio.run(unseal_and_list_mounts(new, old.shares[:2]))


def test_share_count_and_threshold_are_preserved(old: OldData, tmp_path: Path) -> None:
    prompts = []

    def prompt(namespace: str, numbers: ShareConfig, problem: str) -> Sequence[bytes]:
        prompts.append((namespace, numbers.shares, numbers.threshold))
        return old.shares

    adopt(
        FileSource(old.snapshot(tmp_path / "a")), config(sqlite(tmp_path)), prompt, told=lambda *_: None, dry_run=True
    )
    assert prompts == [("", 3, 2)]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_files_belong_to_the_user_of_the_new_server(old: OldData, tmp_path: Path) -> None:
    directory = tmp_path / "new"
    directory.mkdir()
    (directory / "other").touch()
    os.chown(directory, 65534, 65534)
    migrate(old, config(sqlite(tmp_path)), tmp_path)
    owners = {file.name: file.stat().st_uid for file in directory.iterdir()}
    assert owners.pop("other") == 0
    assert set(owners.values()) == {65534}
