"""Saving and restoring the whole store, on every kind of store that can be copied."""

import asyncio
import gzip
import hashlib
import io
import tarfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path

import orjson
import pytest
from caveau.common.errors import (
    InvalidRequest,
    NotFound,
    PermissionDenied,
    Sealed,
    StoreError,
    Unavailable,
    UnsupportedPath,
)
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.seal.init import initialize
from caveau.server.seal.shares import ShareConfig
from caveau.server.seal.unseal import PendingJoin
from caveau.storage.encryption import barrier as barrier_module
from caveau.storage.encryption.seal_keys import SEAL_CONFIG, STORED_ROOT
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.static import StaticSeal
from caveau.storage.snapshots.entry_stream import decode_entries, encode_entries
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.harness import Server
from caveau.tests.server.interleaving import run_after
from caveau.tests.server.overhttp import serving
from caveau.tests.support.waiting import eventually

from .snapshotting import KINDS, in_chunks, leftover_files, members, on_disk, put, restore, save, value


@pytest.fixture(params=KINDS)
async def server(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Server]:
    async with on_disk(request.param, tmp_path / "data") as server:
        yield server


async def test_a_restore_returns_to_the_saved_data(server: Server, tmp_path: Path) -> None:
    await put(server, "app", "before")
    content = await save(server)
    await put(server, "app", "after")
    await put(server, "new", "after")
    await restore(server, content)
    assert await value(server, "app") == "before"
    with pytest.raises(NotFound):
        await value(server, "new")
    await put(server, "new", "again")
    assert await value(server, "new") == "again"
    assert not await leftover_files(tmp_path)


async def test_a_restore_during_a_snapshot_is_not_taken_for_damage(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    earlier = await save(server)
    await server.call("update", "sys/rotate")
    await put(server, "app", "under a key that the restore removes")
    run_after(monkeypatch, server.core.snapshots, "_open_rows", lambda: restore(server, earlier))
    await restore(server, await save(server))  # An incomplete snapshot would be rejected.


async def test_a_change_of_the_keys_that_is_being_committed_is_not_taken_for_damage(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    barrier, snapshots = server.core.seal.barrier, []

    async def start_snapshot() -> None:
        snapshots.append(task := asyncio.create_task(server.core.snapshots.save()))
        await eventually(lambda: task.done() or barrier._keyring_lock._waiters)

    run_after(monkeypatch, barrier_module, "commit_and_verify", start_snapshot)
    await barrier.rekey(bytes(32), rotate_at=server.core.clock.time())
    meta, content = await snapshots[0]
    assert [chunk async for chunk in content]
    assert "incomplete" not in meta


async def test_a_rotation_during_a_download_does_not_seal_it_with_a_key_that_it_lacks(server: Server) -> None:
    download = (await server.call("read", "sys/storage/raft/snapshot")).stream
    await server.call("update", "sys/rotate")
    snapshot = b"".join([chunk async for chunk in download])
    await restore(server, snapshot)
    await restore(server, snapshot)  # The server has only the snapshot's keys now.


async def test_a_download_fails_rather_than_end_with_the_keys_of_another_cluster(tmp_path: Path) -> None:
    async with on_disk("sqlite", tmp_path / "a") as server, on_disk("sqlite", tmp_path / "b") as other:
        download = (await server.call("read", "sys/storage/raft/snapshot")).stream
        assert download is not None
        await restore(server, await save(other), force=True)
        await server.core.seal.barrier.unseal(other.core.seal.barrier.keyring.root_key)
        with pytest.raises(StoreError, match="take it again"):
            _ = [chunk async for chunk in download]


async def test_a_restore_ignores_the_namespace_header_only_if_neither_side_has_had_a_namespace(server: Server) -> None:
    await put(server, "app", "before")
    without_namespaces = await save(server)
    await restore(server, without_namespaces)
    assert (await server.call("read", "kv-v2/data/app", namespace="a/")).data
    await server.call("update", "sys/namespaces/a")
    for _ in range(2):
        await restore(server, without_namespaces)
        with pytest.raises(NotFound, match="namespace not found"):
            await server.call("read", "kv-v2/data/app", namespace="a/")


async def test_a_namespace_that_is_created_during_a_restore_stops_it(server: Server) -> None:
    content = await save(server)

    async def authorize() -> None:
        await server.call("update", "sys/namespaces/a")

    with pytest.raises(InvalidRequest, match="a namespace was created during the restore"):
        await server.core.restorer.restore(in_chunks(content), authorize, force=False)
    assert (await server.call("read", "sys/namespaces/a")).data


async def test_only_a_forced_restore_brings_back_a_replaced_recovery_key(tmp_path: Path) -> None:
    async with on_disk("sqlite", tmp_path / "data", start=False) as server:
        seal = SealGroup({"static": StaticSeal("a", {"a": bytes(32)})})
        server.core = Core(ServerConfig(), server.store, seal, clock=server.clock)
        keys = await initialize(server.core.seal, recovery_shares=1, recovery_threshold=1)
        server.root = keys["root_token"]
        content = await save(server)
        await server.call("update", "sys/rotate/root")  # which only wraps the recovery key again
        await restore(server, content)
        rekey = await server.call("update", "sys/rekey-recovery-key/init", {"secret_shares": 1, "secret_threshold": 1})
        share = {"nonce": rekey.data["nonce"], "key": keys["recovery_keys"][0]}
        await server.call("update", "sys/rekey-recovery-key/update", share)
        with pytest.raises(InvalidRequest, match="different recovery keys"):
            await restore(server, content)
        await restore(server, content, force=True)


async def test_restored_data_survives_a_seal(server: Server) -> None:
    await put(server, "app", "before")
    content = await save(server)
    await put(server, "app", "after")
    await restore(server, content)
    await server.seal()
    await server.unseal()
    assert await value(server, "app") == "before"


async def test_the_archive_can_be_verified_with_standard_tools(server: Server) -> None:
    await put(server, "app", "hunter2")
    content = await save(server)
    files = await members(content)
    assert list(files) == ["meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"]
    for line in files["SHA256SUMS"].decode().splitlines():
        digest, name = line.split("  ")
        assert hashlib.sha256(files[name]).hexdigest() == digest
    meta = orjson.loads(files["meta.json"])
    assert meta["version"] == 3
    assert meta["storage"] == server.core.seal.storage_type
    assert meta["cluster_id"] == server.core.current.cluster["cluster_id"]
    assert meta["time"].endswith("Z")
    assert b"hunter2" not in b"".join(files.values())
    assert {"id", "term", "size", "index", "version"} <= meta.keys()  # Vault shows these fields.


async def test_the_entries_are_readable_as_in_a_snapshot_of_vault(server: Server) -> None:
    await put(server, "app", "x" * 1_000_000)
    await put(server, "other", "y" * 20_000)
    state = (await members(await save(server)))["state.bin"]
    entries = {key.decode(): value for key, value in decode_entries([state])}
    stored = server.core.seal.physical
    assert max(map(len, entries.values())) > 1_000_000
    for key, entry in entries.items():
        assert await stored.get(key) == entry


async def test_corruption_is_detected_before_anything_changes(server: Server, tmp_path: Path) -> None:
    await put(server, "app", "before")
    content = await save(server)
    await put(server, "app", "after")
    plain = bytearray(gzip.decompress(content))
    plain[len(plain) // 2] ^= 1
    for broken in (b"", b"garbage", content[:-5000], gzip.compress(bytes(plain))):
        with pytest.raises(InvalidRequest):
            await restore(server, broken, force=True)
        assert await value(server, "app") == "after"
    assert not await leftover_files(tmp_path)


def forge(files: dict[str, bytes], state: bytes, state_name: str = "state.bin") -> bytes:
    """Return a snapshot with another state and matching checksums, but with the original sealed checksums."""
    meta = orjson.loads(files["meta.json"]) | {"state_size": len(state)}
    forged = {"meta.json": orjson.dumps(meta), state_name: state}
    sums = "".join(f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name, data in forged.items())
    forged |= {"SHA256SUMS": sums.encode(), "SHA256SUMS.sealed": files["SHA256SUMS.sealed"]}
    target = io.BytesIO()
    with tarfile.open(fileobj=target, mode="w:gz") as tar:
        for name, data in forged.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    return target.getvalue()


async def test_with_auto_unseal_only_an_authentic_snapshot_may_have_a_later_root_key(tmp_path: Path) -> None:
    async with on_disk("sqlite", tmp_path, start=False) as server:
        seal = StaticSeal.from_config({"current_key_id": "a", "current_key": "6b" * 32})
        server.core = Core(ServerConfig(), server.store, SealGroup({"static": seal}), clock=server.clock)
        server.root = (await initialize(server.core.seal))["root_token"]
        earlier = await save(server)
        await server.call("update", "sys/rotate/root")
        files = await members(later := await save(server))
        await restore(server, earlier)
        entries = dict(decode_entries([files["state.bin"]])) | {SEAL_CONFIG.encode(): b"[]"}
        without_root = [entry for entry in entries.items() if entry[0] != STORED_ROOT.encode()]
        for content in (
            forge(files, b"SQLite would report that this is no database", "state.sqlite3"),
            forge(files, b"".join(encode_entries(entries.items()))),
            forge(files, b"".join(encode_entries(without_root))),
        ):
            with pytest.raises(InvalidRequest, match="could not verify hash file"):
                await restore(server, content)
        await restore(server, later)


async def test_forged_checksums_are_rejected(server: Server) -> None:
    await put(server, "app", "before")
    content = forge(await members(await save(server)), b"\x06\x0a\x01k\x12\x01v")  # One storage entry.
    with pytest.raises(InvalidRequest, match="could not verify hash file"):
        await restore(server, content)
    with pytest.raises(InvalidRequest, match="no keyring"):
        await restore(server, content, force=True)
    assert await value(server, "app") == "before"


@pytest.mark.parametrize("to", KINDS)
async def test_restoring_to_another_cluster_needs_force_and_replaces_its_keys(
    server: Server, tmp_path: Path, to: str
) -> None:
    await put(server, "app", "theirs")
    content = await save(server)
    async with on_disk(to, tmp_path / "other") as other:
        with pytest.raises(InvalidRequest, match="possibly the snapshot is using a different set of unseal keys"):
            await restore(other, content)
        await restore(other, content, force=True)
        assert other.core.sealed
        with pytest.raises(InvalidRequest):
            await other.unseal()
        other.keys, other.root = server.keys, server.root
        await other.unseal()
        assert await value(other, "app") == "theirs"


async def test_a_snapshot_from_before_a_rekey_needs_force_and_the_old_keys(server: Server) -> None:
    await put(server, "app", "before")
    content = await save(server)
    await server.call("update", "sys/rotate")
    await server.call("update", "sys/rotate/root")
    await restore(server, content)  # The same unseal keys still work.
    rekey = await server.core.rekey.init(secret_shares=1, secret_threshold=1)
    old, new = server.keys, (await server.core.rekey.update(server.keys[0], rekey["nonce"]))["keys"]
    await put(server, "app", "after")
    with pytest.raises(InvalidRequest, match="different set of unseal keys: they were replaced after it was taken"):
        await restore(server, content)
    assert await value(server, "app") == "after"
    await restore(server, await save(server))
    await restore(server, content, force=True)
    await server.seal()
    server.keys = new
    with pytest.raises(InvalidRequest):
        await server.unseal()
    server.keys = old
    await server.unseal()
    assert await value(server, "app") == "before"


async def test_a_seal_that_could_not_open_it_is_noticed_before_anything_changes(tmp_path: Path) -> None:
    async def auto_unsealed_server(name: str, key: str) -> Server:
        await (store := SqliteStore(tmp_path / name)).open()
        server = Server(store)  # type: ignore[arg-type]
        seal = StaticSeal.from_config({"current_key_id": "a", "current_key": key * 32})
        server.core = Core(ServerConfig(), store, SealGroup({"static": seal}), clock=server.clock)
        server.root = (await initialize(server.core.seal))["root_token"]
        return server

    lost, other, new = [
        await auto_unsealed_server(*arguments) for arguments in (("lost", "6b"), ("other", "6c"), ("new", "6b"))
    ]
    await lost.policy("mine", 'path "a" { capabilities = ["read"] }')
    content = await save(lost)
    with pytest.raises(InvalidRequest, match="cannot decrypt the snapshot"):
        await restore(other, content, force=True)
    assert (await other.call("read", "sys/policy")).data["policies"] == ["default", "root"]
    await restore(new, content, force=True)
    new.root = lost.root
    assert "mine" in (await new.call("read", "sys/policy")).data["policies"]
    for server in (lost, other, new):
        await server.core.stop()
        await server.store.close()


@pytest.mark.parametrize("to", KINDS)
async def test_a_new_server_accepts_a_snapshot_without_a_token(server: Server, tmp_path: Path, to: str) -> None:
    await put(server, "app", "theirs")
    content = await save(server)
    async with on_disk(to, tmp_path / "other", start=False) as other:
        with pytest.raises(Sealed):
            await restore(other, content, token="")
        await restore(other, content, force=True, token="")
        other.keys, other.root = server.keys, server.root
        await other.unseal()
        assert await value(other, "app") == "theirs"
        with pytest.raises(PermissionDenied):
            await restore(other, content, force=True, token="")
        await other.seal()
        with pytest.raises(Sealed):
            await restore(other, content, force=True, token="")


async def test_a_server_that_initializes_itself_accepts_no_snapshot_without_a_token(
    server: Server, tmp_path: Path
) -> None:
    content = await save(server)
    async with on_disk("sqlite", tmp_path / "other", start=False) as other:
        other.core.seal.initializes_itself = True
        with pytest.raises(Unavailable, match="initializes itself"):
            await restore(other, content, force=True, token="")
        assert not await other.core.seal.initialized()


async def test_a_request_that_arrives_during_the_unseal_cannot_restore_without_a_token(
    server: Server, tmp_path: Path
) -> None:
    async with on_disk("sqlite", tmp_path / "other") as other:
        content = await save(other)
    await put(server, "app", "ours")
    await server.seal()
    outcomes = await server.unseal_during(lambda: restore(server, content, force=True, token=""))
    assert {type(outcome) for outcome in outcomes} <= {Sealed, PermissionDenied}
    assert await value(server, "app") == "ours"


@pytest.mark.parametrize("uses", [0, 1])
@pytest.mark.parametrize("revoked", [False, True])
async def test_a_restore_fails_if_its_token_is_revoked_during_the_upload(
    server: Server, uses: int, revoked: bool
) -> None:
    await put(server, "app", "before")
    token = await server.token(num_uses=uses)
    content = await save(server)
    await put(server, "app", "after")

    async def upload() -> AsyncIterator[bytes]:
        yield content[:1000]
        if revoked:
            await server.call("update", "auth/token/revoke", {"token": token})
        yield content[1000:]

    with pytest.raises(PermissionDenied) if revoked else nullcontext():
        await server.call("update", "sys/storage/raft/snapshot", token=token, content=upload())
    assert await value(server, "app") == ("after" if revoked else "before")


async def test_a_node_that_waits_for_the_key_shares_of_a_cluster_accepts_no_snapshot_without_a_token(
    server: Server, tmp_path: Path
) -> None:
    content = await save(server)
    async with on_disk("sqlite", tmp_path / "other", start=False) as other:
        other.core.seal.pending_join = PendingJoin(ShareConfig(1, 1), pytest.fail)
        with pytest.raises(Sealed):
            await restore(other, content, force=True, token="")
        assert not await other.core.seal.barrier.initialized()


@pytest.mark.parametrize("sealed", [False, True])
async def test_a_restore_does_not_replace_a_server_that_was_initialized_in_the_meantime(
    server: Server, tmp_path: Path, sealed: bool
) -> None:
    """Anyone may send a snapshot to an uninitialized server, and may take a long time to upload it."""
    content = await save(server)
    async with on_disk("sqlite", tmp_path / "other", start=False) as other:
        begun, ready = asyncio.Event(), asyncio.Event()

        async def slowly() -> AsyncIterator[bytes]:
            yield content[:1000]
            begun.set()
            await ready.wait()
            yield content[1000:]

        path = "sys/storage/raft/snapshot-force"
        restoring = asyncio.create_task(other.call("update", path, token="", content=slowly()))
        await begun.wait()
        await other.start(("kv-v2",))
        await put(other, "app", "ours")
        if sealed:
            await other.seal()
        ready.set()
        with pytest.raises(InvalidRequest, match="was initialized while"):
            await restoring
        if sealed:
            await other.unseal()
        assert await value(other, "app") == "ours"


async def test_a_restore_that_fails_leaves_the_server_unsealed(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    await put(server, "app", "before")
    content = await save(server)

    @asynccontextmanager
    async def fails(path: str) -> AsyncIterator[Callable[[], Awaitable[int]]]:
        async def fail() -> int:
            raise StoreError("the disk is full")

        yield fail

    monkeypatch.setattr(server.store, "restoring", fails)
    with pytest.raises(StoreError, match="the disk is full"):
        await restore(server, content)
    assert await value(server, "app") == "before"


async def test_writes_during_a_snapshot_are_not_lost(server: Server) -> None:
    await put(server, "app", "before")
    saving = asyncio.create_task(save(server))
    for number in range(50):
        await put(server, f"n{number}", "x")
    content = await saving
    assert await value(server, "n49") == "x"
    await restore(server, content)
    assert await value(server, "app") == "before"


async def test_inmem_storage_does_not_support_snapshots() -> None:
    server = await Server().start()
    with pytest.raises(UnsupportedPath, match='storage "inmem" does not support snapshots'):
        await save(server)
    with pytest.raises(UnsupportedPath, match='storage "inmem" does not support snapshots'):
        await restore(server, b"")


async def test_over_http(server: Server) -> None:
    """A restore accepts a snapshot in one body that exceeds the listener's size limit for JSON."""
    await put(server, "app", "before")
    async with serving(server, max_request_size=1000) as client:
        denied = await client.request("GET", "/v1/sys/storage/raft/snapshot", token="wrong")
        assert denied.status == 403
        content = await save(server)
        await put(server, "app", "after")
        denied = await client.request("POST", "/v1/sys/storage/raft/snapshot", content, token="wrong")
        assert denied.status == 403
        assert await value(server, "app") == "after"
        garbage = await client.request("POST", "/v1/sys/storage/raft/snapshot", b"garbage")
        assert (garbage.status, "not a snapshot" in garbage.errors[0]) == (400, True)
        done = await client.request("POST", "/v1/sys/storage/raft/snapshot", content)
        assert done.status == 204
        assert await value(server, "app") == "before"


async def test_uploaded_chunks_are_reassembled(server: Server) -> None:
    await put(server, "app", "before")
    content = await save(server)
    await put(server, "app", "after")
    await server.call("update", "sys/storage/raft/snapshot", content=in_chunks(content, 1 << 20))
    assert await value(server, "app") == "before"


async def test_a_restore_keeps_the_records_of_the_clusters_nodes(server: Server) -> None:
    store, barrier = server.store, server.core.seal.barrier
    old, new = "core/raft/node/old", "core/raft/node/new"
    await store.commit({old: barrier.encrypt(old, b"old")})
    content = await save(server)
    await server.call("update", "sys/rotate")  # The restored keyring does not have this key.
    await store.commit({old: None, new: barrier.encrypt(new, b"new")})
    await restore(server, content)
    assert await store.get(old) is None
    assert barrier.decrypt(new, await store.get(new)) == b"new"


async def test_a_restore_is_audited(server: Server, tmp_path: Path) -> None:
    """The devices from before the restore log it. Afterwards, the devices in the snapshot are active."""
    content = await save(server)
    log = tmp_path / "audit.log"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    await restore(server, content)
    entries = [orjson.loads(line) for line in (await asyncio.to_thread(log.read_bytes)).splitlines()]
    assert [entry["type"] for entry in entries if entry["request"]["path"] == "sys/storage/raft/snapshot"][:1] == [
        "request"
    ]
    assert (await server.call("read", "sys/audit")).data == {}


async def test_several_snapshots_can_be_taken_concurrently(server: Server) -> None:
    await put(server, "app", "x")
    contents = await asyncio.gather(*(save(server) for _ in range(5)))
    assert all([list(await members(content)) == list(await members(contents[0])) for content in contents])
