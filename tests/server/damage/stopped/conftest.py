"""The writes of a real server, from which the tests build the files that they damage."""

import asyncio
import hashlib
import io
import json
import shutil
import tarfile
from dataclasses import dataclass
from pathlib import Path

import pytest
from caveau.server.damage.stopped.keys import Credentials
from caveau.server.damage.stopped.run import Request, repair
from caveau.server.mounts.mounts import MountEntry
from caveau.storage.inmem import InmemStore
from caveau.storage.location import Location
from caveau.storage.snapshots.state import build_state
from caveau.storage.sqlite_file.wal import read_only
from caveau.tests.server.harness import Server
from caveau.tests.storage.damage.stores import write_raft, write_sqlite


class RecordingStore(InmemStore):
    def __init__(self):
        super().__init__()
        self.batches = []

    def commit(self, batch):
        self.batches.append(dict(batch))
        return super().commit(batch)


@dataclass
class History:
    """After the snapshot, a token was revoked, a policy and a user were deleted, and ``kv/changed`` was changed."""

    batches: list
    entries: dict
    snapshot: Path
    keys: list
    root: str
    revoked: str

    def write(self, kind, path, crashed=False):
        """Write the files of a server. The Raft log has been compacted up to the last 10 entries."""
        if kind == "raft":
            write_raft(path, self.batches, applied=len(self.batches) - 3 * crashed, trailing=10)
        else:
            asyncio.run(write_sqlite(path, self.batches, crashed))
        return Location.find(path)

    def repair(self, location, *, keys=None, revoke=False, **options):
        credentials = Credentials([], lambda threshold: self.keys if keys is None else keys)
        options.setdefault("allow_older", True)
        return repair(
            Request(location=location, credentials=credentials, should_revoke_tokens=lambda _: revoke, **options)
        )

    def key(self, suffix):
        (key,) = [key for key in self.entries if key.endswith(suffix)]
        return key

    def stored(self, location):
        with read_only(location.database) as connection:
            return dict(connection.execute("SELECT k, v FROM entries"))

    def run(self, location, check):
        """Unseal a server with the entries at ``location``, and return the result of ``check(server)``."""
        store = InmemStore()
        store.replace(self.stored(location))
        store.location = location

        async def run():
            await store.open()
            server = Server(store)
            server.keys, server.root = self.keys, self.root
            await server.core.lost_writes.load()
            await server.unseal()
            try:
                return await check(server)
            finally:
                await server.seal()

        return asyncio.run(run())


async def _record():
    store = RecordingStore()
    await store.open()
    server = await Server(store).start(("kv",))
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/gone", {"password_hash": "$2a$05$" + "a" * 53})
    await server.call("update", "identity/entity", {"name": "ann"})
    for uuid, kind in {"x": "kv", "ssh": "ssh", "pki": "pki"}.items():  # tests need keys that sort predictably
        await server.tenant.store.run(server.tenant.mounts.enable, 1, MountEntry(f"{uuid}/", kind, uuid=uuid))
    for name in ("kept", "deleted"):
        await server.policy(name, 'path "kv/*" { capabilities = ["read"] }')
    revoked = await server.token(["kept"])
    for number in range(120):
        await server.call("update", f"kv/{number:03}", {"value": "x" * (9000 if number % 40 == 7 else 10 * number)})
    await server.call("update", "kv/changed", {"value": "old"})
    at_snapshot = len(store.batches)
    await server.call("update", "auth/token/revoke", {"token": revoked})
    await server.call("delete", "sys/policies/acl/deleted")
    await server.call("delete", "auth/userpass/users/gone")
    await server.call("update", "kv/changed", {"value": "new"})
    for number in range(12):
        await server.call("update", f"kv/late-{number:02}", {"value": "late"})
    await server.seal()
    return store, at_snapshot, server, revoked


def record_history(directory):
    store, at_snapshot, server, revoked = asyncio.run(_record())
    older = {key: value for batch in store.batches[:at_snapshot] for key, value in batch.items()}
    rows = sorted((key.encode(), value) for key, value in older.items() if value is not None)
    snapshot = directory / "daily-20250101T000000Z.snap"
    write_snapshot(snapshot, rows)
    return History(store.batches, store.copy(), snapshot, server.keys, server.root, revoked)


def write_snapshot(path, rows, **fields):
    state = path.with_name("state")
    state.touch()
    build_state(state, rows)
    members = {"state.sqlite3": state.read_bytes()}
    state.unlink()
    meta = {"version": 2, "caveau": "0", "time": "2025-01-01T00:00:00Z", "state_size": len(members["state.sqlite3"])}
    members = {"meta.json": json.dumps(meta | fields).encode(), **members}
    sums = "".join(f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in members.items())
    with tarfile.open(path, "w:gz") as tar:
        for name, content in {**members, "SHA256SUMS": sums.encode(), "SHA256SUMS.sealed": b""}.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))


def snapshot_of(directory, entries, **fields):
    write_snapshot(directory / "old.snap", sorted((key.encode(), value) for key, value in entries.items()), **fields)
    return directory / "old.snap"


@pytest.fixture(scope="session")
def history(tmp_path_factory):
    return record_history(tmp_path_factory.mktemp("snapshots"))


@pytest.fixture(scope="session")
def originals():
    return {}


@pytest.fixture
def files(history, originals, tmp_path, tmp_path_factory):
    """Return a function that copies the files of a server, which are written only once, and returns their location."""

    def copy(kind, crashed=False):
        if (kind, crashed) not in originals:
            originals[kind, crashed] = history.write(kind, tmp_path_factory.mktemp(kind) / "data", crashed).directory
        return Location.find(shutil.copytree(originals[kind, crashed], tmp_path / "data"))

    return copy
