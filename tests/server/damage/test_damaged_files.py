"""Damage in the SQLite file that encryption does not reveal, and snapshots of damaged or full disks."""

import asyncio
import re
import sqlite3
import struct
from contextlib import asynccontextmanager, closing, nullcontext, suppress

import orjson
import pytest
from caveau.common.errors import DamagedEntry, InvalidRequest, NeedsLeader, StorageDamaged, StoreError, Unavailable
from caveau.storage.damage.snapshot_survey import Survey
from caveau.storage.sqlite_file.data_file import StoredRows
from caveau.storage.sqlite_file.schema import CREATE, run_in_transaction
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.snapshotting import (
    KINDS,
    in_chunks,
    members,
    on_disk,
    put,
    restore,
    save,
    value,
)
from caveau.tests.storage.full_disk import file_size_limit

from .test_damaged_entries import DENY, repair, verify

PAGE_BYTES = 4096
INTERIOR_PAGE = 2  # the first byte of such a page
DENY_KEY = b"namespaces/root/sys/policy/deny"


@asynccontextmanager
async def restarted_after(change, directory):
    """Yield a server whose file was passed through ``change``, and a token whose deny policy protects a secret."""
    async with on_disk("sqlite", directory) as first:
        await put(first, "wifi", "1")
        await first.policy("allow", 'path "kv-v2/*" { capabilities = ["read"] }')
        await first.policy("deny", DENY.replace("kv/", "kv-v2/data/"))
        token = await first.token(["allow", "deny"])
    file = directory / "caveau.sqlite3"
    await asyncio.to_thread(lambda: file.write_bytes(change(file.read_bytes())))
    async with on_disk("sqlite", directory, start=False) as server:
        server.keys, server.root = first.keys, first.root
        await server.unseal()
        yield server, token


def flip_in_key(position, bit):
    damaged = bytearray(DENY_KEY)
    damaged[position] ^= bit
    return lambda content: content.replace(DENY_KEY, damaged)


async def metadata(snapshot):
    return orjson.loads((await members(snapshot))["meta.json"])


async def restore_incomplete(server: Server, snapshot):
    await server.call("update", "sys/storage/raft/snapshot", {"allow_incomplete": True}, content=in_chunks(snapshot))


@pytest.mark.parametrize(("position", "bit"), [(-1, 1), (-1, 0x80), (-4, 2), (-6, 2), (-6, 8)])
async def test_a_policy_with_a_damaged_key_still_denies_also_after_a_restore(tmp_path, position, bit):
    async with restarted_after(flip_in_key(position, bit), tmp_path) as (server, token):
        with pytest.raises(StorageDamaged, match="caveau operator"):
            await server.call("read", "kv-v2/data/wifi", token=token)
        assert server.core.storage_health.damaged
        await restore_incomplete(server, await save(server))
        assert (await server.call("update", "sys/capabilities", {"token": token, "path": "kv-v2/data/wifi"})).data[
            "capabilities"
        ] == ["deny"]


@pytest.mark.parametrize("name", ["d/1", "e", "f", "g"])
@pytest.mark.parametrize("folder", [b"Metadata/", b"}etadata/"], ids=["earlier", "later"])
async def test_a_clients_listing_does_not_omit_a_secret_with_a_damaged_key(tmp_path, name, folder):
    async with on_disk("sqlite", tmp_path) as server:
        for path in ("a", "b", "c", "d/1", "e", "f", "g"):
            await put(server, path, "1")
        prefix = server.tenant.router["kv-v2/"].prefix.encode()
    file, old, new = tmp_path / "caveau.sqlite3", *(prefix + part + name.encode() for part in (b"metadata/", folder))
    await asyncio.to_thread(lambda: file.write_bytes(file.read_bytes().replace(old, new)))
    async with on_disk("sqlite", tmp_path, start=False) as restarted:
        restarted.keys, restarted.root = server.keys, server.root
        await restarted.unseal()
        with suppress(StorageDamaged):  # some damage does not mislead the search
            assert (await restarted.call("list", "kv-v2/metadata/")).data["keys"] == [*"abc", "d/", *"efg"]


@pytest.mark.parametrize(
    ("old", "new"),
    [("a/b/2", "a/c/2"), ("a/f/1", "a/d/1"), ("a/b/1", "`/b/1"), ("a/f/2", "c/f/2"), ("h/1", "i/1"), ("h/1", "h/1")],
)
async def test_a_scan_does_not_show_a_secret_in_another_folder(tmp_path, old, new):
    paths = ["h/0", "h/1", "a/f/1", "a/f/2", "a/b/1", "a/b/2"]
    async with on_disk("sqlite", tmp_path) as server:
        for path in paths:
            await put(server, path, "1")
    file, *keys = tmp_path / "caveau.sqlite3", *(f"/metadata/{path}".encode() for path in (old, new))
    await asyncio.to_thread(lambda: file.write_bytes(file.read_bytes().replace(*keys)))
    async with on_disk("sqlite", tmp_path, start=False) as restarted:
        restarted.keys, restarted.root = server.keys, server.root
        await restarted.unseal()
        with pytest.raises(StorageDamaged) if old != new else nullcontext():
            keys = (await restarted.call("scan", "kv-v2/metadata/")).data["keys"]
            assert [key for key in keys if "/" in key] == paths


async def test_a_damaged_key_in_a_neighboring_folder_prevents_no_unseal_and_no_revocation(tmp_path):
    def damage_lease(content):
        assert b"/sys/lease/id/" in content
        return content.replace(b"/sys/lease/id/", b"/sys/dease/id/")

    async with restarted_after(damage_lease, tmp_path) as (server, _):
        await server.call("update", "auth/token/revoke", {"token": (token := await server.token())})
        assert not await server.alive(token)


def misdirect_search_for_mounts(content):
    """Flip a bit in the secret's key with which every search starts: the middle one in the table's root page."""
    kind, count = struct.unpack_from(">BxxH", content, PAGE_BYTES)
    assert kind == INTERIOR_PAGE
    cell = PAGE_BYTES + struct.unpack_from(f">{count}H", content, PAGE_BYTES + 12)[(count - 1) // 2]
    position = content.index(b"t/logical/", cell, cell + 40)
    return content[:position] + b"d" + content[position + 1 :]


def hide_token_mount(content):
    return content.replace(b"/core/auth/", b"/core/autj/")


def turn_token_mount_into_folder(content):
    return re.sub(rb"(/core/auth/\w+)-", rb"\1/", content)


@pytest.mark.parametrize("change", [misdirect_search_for_mounts, hide_token_mount, turn_token_mount_into_folder])
async def test_mounts_that_a_damaged_key_hides_are_not_created_again(tmp_path, change):
    def count_mounts():
        with closing(sqlite3.connect(file)) as database:
            return sum("/root/core/" in key for (key,) in database.execute("SELECT k FROM kv"))

    async with on_disk("sqlite", tmp_path) as server:
        for number in range(40):
            await put(server, f"{number:02}", "1")
    file = tmp_path / "caveau.sqlite3"
    mounts = count_mounts()
    await asyncio.to_thread(lambda: file.write_bytes(change(file.read_bytes())))
    async with on_disk("sqlite", tmp_path, start=False) as restarted:
        restarted.keys = server.keys
        with pytest.raises(StorageDamaged, match="caveau operator"):
            await restarted.unseal()
    assert count_mounts() == mounts


async def test_a_namespace_that_a_damaged_key_hides_cannot_be_created_again(tmp_path):
    async with on_disk("sqlite", tmp_path) as server:
        await server.call("update", "sys/namespaces/team", {})
    file = tmp_path / "caveau.sqlite3"
    await asyncio.to_thread(
        lambda: file.write_bytes(file.read_bytes().replace(b"core/namespaces/", b"core/namespacew/"))
    )
    async with on_disk("sqlite", tmp_path, start=False) as restarted:
        restarted.keys = server.keys
        with pytest.raises(StorageDamaged, match="caveau operator"):
            await restarted.unseal()


async def test_repair_gives_an_entry_its_key_back(tmp_path):
    async with restarted_after(flip_in_key(-1, 1), tmp_path) as (server, _):
        assert await verify(server) == ["policy denx"]
        assert await repair(server) == {"policy denx": "repaired"}
        assert (await server.call("list", "sys/policies/acl")).data["keys"] == ["allow", "default", "deny", "root"]


async def test_a_deletion_fails_if_it_would_miss_an_entry_with_a_damaged_key(tmp_path):
    async with on_disk("sqlite", tmp_path) as server:
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
        await server.call("update", "auth/userpass/users/ann", {"password_hash": "$2a$05$" + "a" * 53})
    file = tmp_path / "caveau.sqlite3"
    await asyncio.to_thread(lambda: file.write_bytes(file.read_bytes().replace(b"/user/ann", b"/user/ano")))
    async with on_disk("sqlite", tmp_path, start=False) as restarted:
        restarted.keys, restarted.root = server.keys, server.root
        await restarted.unseal()
        with pytest.raises(StorageDamaged, match="caveau operator"):  # otherwise, a repair would revive the user
            await restarted.call("delete", "auth/userpass/users/ann")


async def test_a_policy_that_a_page_header_hides_grants_nothing(tmp_path):
    def hide_deny_policy(content):
        """Remove the policy's cell from the list of cells in its page."""
        start = content.index(DENY_KEY) // PAGE_BYTES * PAGE_BYTES
        page = bytearray(content[start : start + PAGE_BYTES])
        header, count = 8 if page[0] == 10 else 12, int.from_bytes(page[3:5])
        cells = [page[header + 2 * n : header + 2 * n + 2] for n in range(count)]
        cells.remove(max(cell for cell in cells if int.from_bytes(cell) < page.index(DENY_KEY)))
        page[3:5], page[header : header + 2 * len(cells)] = len(cells).to_bytes(2), b"".join(cells)
        return content[:start] + page + content[start + PAGE_BYTES :]

    async with restarted_after(hide_deny_policy, tmp_path) as (server, token):
        with pytest.raises(StorageDamaged, match="caveau operator repair"):
            await server.call("read", "kv-v2/data/wifi", token=token)
        assert await value(server, "wifi") == "1"
        assert (await metadata(await save(server)))["damaged_pages"] is True


def test_all_rows_outside_a_damaged_page_are_read(tmp_path):
    file, rows = tmp_path / "state", {f"folder{n % 7}/{n}": b"%100d" % n for n in range(400)}
    with closing(sqlite3.connect(file, isolation_level=None)) as writer:
        writer.execute("PRAGMA secure_delete = ON")
        run_in_transaction(writer, CREATE)
        writer.execute("BEGIN")
        writer.executemany("INSERT INTO entries VALUES (?, ?)", rows.items())
        writer.execute("COMMIT")
        writer.execute("VACUUM")
    intact = file.read_bytes()
    leaves = [start for start in range(PAGE_BYTES, len(intact), PAGE_BYTES) if intact[start] == 10]
    assert len(leaves) > 5
    for start in leaves:
        content = intact[:start] + bytes(PAGE_BYTES) + intact[start + PAGE_BYTES :]
        file.write_bytes(content)
        with closing(StoredRows(sqlite3.connect(file))) as stored:
            found = [(key.decode(), value) for key, value in stored]
            assert stored.has_damaged_pages()
        page = intact[start : start + PAGE_BYTES]
        lost = int.from_bytes(page[3:5])
        assert set(found) <= set(rows.items())
        # The row between two pages is stored in their parent, and SQLite reaches it only through one of them.
        assert len(rows) - lost - 2 <= len(set(found)) == len(found) <= len(rows) - lost


@pytest.mark.parametrize("kind", KINDS)
async def test_an_incomplete_snapshot_is_marked_and_needs_a_flag(kind, tmp_path):
    async with on_disk(kind, tmp_path) as server:
        for name in ("wifi", "printer"):
            await put(server, name, "1")
        await damage(server, "versions/wifi/1")
        snapshot = await save(server)
        assert (await metadata(snapshot))["damaged_entries"] == 1
        assert server.core.storage_health.damaged
        await put(server, "printer", "2")
        for force in (False, True):
            with pytest.raises(InvalidRequest, match="-allow-incomplete"):
                await restore(server, snapshot, force=force)
        await restore_incomplete(server, snapshot)
        assert await value(server, "printer") == "1"
        with pytest.raises(DamagedEntry):
            await value(server, "wifi")


async def test_a_damaged_snapshot_of_an_earlier_release_is_rejected(tmp_path, monkeypatch):
    async with on_disk("sqlite", tmp_path) as server:
        await put(server, "wifi", "1")
        await damage(server, "versions/wifi/1")
        with monkeypatch.context() as patch:  # earlier releases did not look at the entries
            patch.setattr(Survey, "damaged", property(lambda _: [], lambda *_: None))
            snapshot = await save(server)
        assert "incomplete" not in await metadata(snapshot)
        with pytest.raises(InvalidRequest, match="has damaged entries"):
            await restore(server, snapshot)


async def put_when_writable(server, name, text):
    """A Raft node steps down if a background write meets the full disk, and then needs an election to recover."""
    async with asyncio.timeout(120):
        while True:
            with suppress(NeedsLeader, StoreError, Unavailable):
                return await put(server, name, text)
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("kind", KINDS)
async def test_a_snapshot_can_be_downloaded_when_the_disk_is_full(kind, tmp_path):
    async with on_disk(kind, tmp_path) as server:
        await put(server, "wifi", "acknowledged")
        with file_size_limit(0):
            snapshot = await save(server)
        await put_when_writable(server, "wifi", "later")
        await restore(server, snapshot)
        assert await value(server, "wifi") == "acknowledged"


@pytest.mark.parametrize("kind", KINDS)
async def test_failing_writes_are_reported_and_snapshots_still_work(kind, tmp_path):
    async with on_disk(kind, tmp_path) as server:
        with file_size_limit(0):
            with suppress(StoreError):
                await put(server, "wifi", "1")
            assert (await server.call("read", "sys/health")).data["storage_writes_failing"] is True
            assert "incomplete" not in await metadata(await save(server))


@pytest.mark.parametrize("member", [0, 3, 5])
@pytest.mark.parametrize(("position", "bit"), [(-38, 1), (-73, 0x40), (-75, 2), (-75, 1)])
async def test_a_member_with_a_damaged_key_is_not_left_out_of_the_list_of_groups(tmp_path, member, position, bit):
    """The bit flips in the ID of the group, or makes the folder of all members sort earlier or later."""
    async with on_disk("sqlite", tmp_path) as server:
        ids = [(await server.call("update", "identity/entity", {"name": name})).data["id"] for name in "abc"]
        for name in "ab":
            await server.call("update", "identity/group", {"name": name, "member_entity_ids": ids})
        key = sorted(await server.keys_stored("namespaces/root/identity/group-member/"))[member].encode()
    damaged, file = bytearray(key), tmp_path / "caveau.sqlite3"
    damaged[position] ^= bit
    await asyncio.to_thread(lambda: file.write_bytes(file.read_bytes().replace(key, damaged)))
    async with on_disk("sqlite", tmp_path, start=False) as restarted:
        restarted.keys, restarted.root = server.keys, server.root
        await restarted.unseal()
        with pytest.raises(StorageDamaged, match="caveau operator"):
            await restarted.call("list", "identity/group/id")
