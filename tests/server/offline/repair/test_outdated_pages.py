"""A disk that drops the writes to some pages leaves a database whose pages are from different points in time."""

import asyncio
from contextlib import closing
from dataclasses import replace

import pytest
from caveau.server.maintenance.integrity.engine import PLACEHOLDER
from caveau.server.offline.repair.outcome import Fate
from caveau.storage.repair.btree import TreeReader
from caveau.storage.repair.healing import prepare_single_node
from caveau.storage.repair.location import Location, RepairNeeded
from caveau.storage.repair.pages import INDEX_LEAF, PageFile
from caveau.storage.repair.sqlite_files import prepare_sqlite
from caveau.storage.sqlite_wal import PAGE_BYTES
from caveau.tests.storage.repair.stores import batches, overwrite, write_raft, write_sqlite

from .conftest import write_snapshot
from .test_run import read_secret

# No key of the history, whose IDs are random, sorts between these keys and their neighbors in the tests.
SECRET, POLICY, TOKEN = (f"namespaces/root/{path}" for path in ("logical/x/v1/a", "sys/policy/a", "sys/token/id/~a"))
EMPTY_LEAF = (bytes([INDEX_LEAF, 0, 0, 0, 0]) + PAGE_BYTES.to_bytes(2)).ljust(PAGE_BYTES, b"\0")


@pytest.fixture
def encrypt(history, files):
    """Return a function that returns ciphertexts of equal length for a key."""

    async def encrypt_all(server):
        keys = [SECRET, POLICY, TOKEN, *(f"{SECRET}{number:02}" for number in range(30))]
        return {key: [server.core.seal.barrier.encrypt(key, bytes(400)) for _ in range(3)] for key in keys}

    return history.run(files("sqlite"), encrypt_all).__getitem__


def snapshot_of(directory, entries, **fields):
    write_snapshot(directory / "old.snap", sorted((key.encode(), value) for key, value in entries.items()), **fields)
    return directory / "old.snap"


@pytest.mark.parametrize("is_old_first", [True, False])
@pytest.mark.parametrize(("key", "fate"), [(SECRET, Fate.OLDER), (POLICY, Fate.LOST), (TOKEN, Fate.DISCARDED)])
def test_two_versions_of_an_entry_are_reported(history, encrypt, tmp_path, key, fate, is_old_first):
    old, new, _ = encrypt(key)
    first, second = (old, new) if is_old_first else (new, old)
    neighbor = f"{key[:-1]}b"
    location = replace(history, batches=[history.entries | {key: first, neighbor: second}]).write(
        "sqlite", tmp_path / "damaged"
    )
    rename(location, neighbor, key, second)
    assert history.repair(location, snapshot=snapshot_of(tmp_path, {key: old})).fates == {key: fate}
    assert history.stored(location).get(key) == {SECRET: new, POLICY: PLACEHOLDER}.get(key)


def rename(location, key, new_key, value):
    """Change the key of a row in place, including the copies in the free space of pages."""
    location.database.write_bytes(
        location.database.read_bytes().replace(key.encode() + value, new_key.encode() + value)
    )


@pytest.mark.parametrize(("key", "damaged_key"), [("00", "01"), ("01", "00")])
def test_a_flipped_bit_that_duplicates_a_key_loses_neither_entry(history, encrypt, tmp_path, key, damaged_key):
    entries = history.entries | {SECRET + name: encrypt(SECRET + name)[0] for name in ("00", "01")}
    location = replace(history, batches=[entries]).write("sqlite", tmp_path / "damaged")
    rename(location, SECRET + key, SECRET + damaged_key, entries[SECRET + key])
    assert not history.repair(location).has_loss
    assert history.stored(location) == entries


def test_entries_that_a_page_from_another_time_hides_come_from_the_snapshot(history, encrypt, tmp_path):
    secrets = {key: encrypt(key)[0] for key in (f"{SECRET}{number:02}" for number in range(30))}
    location = replace(history, batches=[history.entries | secrets]).write("sqlite", tmp_path / "damaged")
    with closing(PageFile(location.database, [])) as file:
        pages = {number: page for number in file.numbers if (page := file.page(number)) and page.type == INDEX_LEAF}
        leaves = {number: [file.row(cell)[0] for cell in page.cells] for number, page in pages.items()}
    keys, number = min((keys, number) for number, keys in leaves.items() if {*keys} <= {*list(secrets)[2:]})
    # At another time, the page began two keys earlier, so it did not have its last two keys.
    start = list(secrets).index(keys[0]) - 2
    page = location.database.read_bytes()[(number - 1) * PAGE_BYTES : number * PAGE_BYTES]
    for key, earlier_key in zip(keys, list(secrets)[start:], strict=False):
        page = page.replace(key.encode() + secrets[key], earlier_key.encode() + secrets[earlier_key])
    overwrite(location.database, (number - 1) * PAGE_BYTES, page)
    outcome = history.repair(location, snapshot=snapshot_of(tmp_path, secrets))
    assert (outcome.needs_alarm, outcome.fates) == (True, dict.fromkeys(keys[-2:], Fate.OLDER))
    assert history.stored(location) == history.entries | secrets


@pytest.mark.parametrize("kind", ["raft", "sqlite"])
def test_a_store_whose_first_checkpoint_was_partly_dropped_does_not_look_new(history, tmp_path, kind):
    location = history.write(kind, tmp_path / "damaged")
    overwrite(location.database, PAGE_BYTES, EMPTY_LEAF)
    with pytest.raises(RepairNeeded, match="cannot be reached"):
        prepare_single_node(location, "one", is_configured_id=False) if kind == "raft" else prepare_sqlite(location)
    assert history.repair(location, snapshot=history.snapshot).has_loss
    stored = history.stored(location)
    assert all(stored[key] == history.entries[key] for key in map(history.key, ("/001", "/060", "/119")))

    async def read(server):
        server.root = await server.tenant.create_root_token()
        return await read_secret(server, "kv/001")

    assert history.run(location, read) == {"value": "x" * 10}


def test_every_page_below_an_outdated_root_is_read(tmp_path):
    writes = batches(200)
    asyncio.run(write_sqlite(tmp_path / "data", writes, False))
    database = Location.find(tmp_path / "data").database
    with closing(PageFile(database, [])) as file:
        on_root_page = {file.row(cell)[0] for cell in file.page(2).cells}
    overwrite(database, PAGE_BYTES, EMPTY_LEAF)
    with closing(PageFile(database, [])) as file:
        keys = {row.key for row in TreeReader(file).rows()}
    assert keys == {key for batch in writes for key in batch} - on_root_page


def write_node_whose_log_ends_early(history, path, state, log):
    """Write a Raft node whose state file has the writes ``state``, and whose log has fewer entries, ``log``."""
    write_raft(path / "node", [history.entries, *state, {}, {}, {}], trailing=1)
    write_raft(path / "earlier", [history.entries, *log], trailing=len(log))
    for segment in (path / "node").glob("*.wal"):
        segment.unlink()
    for segment in (path / "earlier").glob("*.wal"):
        segment.rename(path / "node" / segment.name)
    return Location.find(path / "node")


def test_a_log_that_ends_early_does_not_undo_later_writes(history, encrypt, tmp_path):
    oldest, old, new = ({key: encrypt(key)[version] for key in (SECRET, TOKEN)} for version in range(3))
    location = write_node_whose_log_ends_early(history, tmp_path, [old, new | {TOKEN: None}], [old])
    outcome = history.repair(location, snapshot=snapshot_of(tmp_path, oldest))
    assert (outcome.fates, outcome.lost_writes) == ({}, ["the end of the Raft log was lost"])
    assert history.stored(location) == history.entries | {SECRET: new[SECRET]}


def test_a_log_that_ends_early_has_another_version_of_what_is_on_outdated_pages(history, encrypt, tmp_path):
    old, new = ({key: encrypt(key)[version] for key in (SECRET, POLICY)} for version in range(2))
    only_in_log = {key: encrypt(key)[0] for key in (f"{SECRET}00", TOKEN)}
    misplaced = {key: encrypt(key)[0] for key in (f"{SECRET}10", f"{SECRET}11")}
    location = write_node_whose_log_ends_early(history, tmp_path, [old | misplaced], [new | only_in_log])
    in_order, out_of_order = (key.encode() + encrypt(key)[0] for key in (f"{SECRET}10", f"{SECRET}12"))
    location.database.write_bytes(location.database.read_bytes().replace(in_order, out_of_order))
    assert history.repair(location, snapshot=snapshot_of(tmp_path, old)).needs_alarm
    stored = history.stored(location)
    assert (stored[SECRET], stored[f"{SECRET}00"]) == (new[SECRET], only_in_log[f"{SECRET}00"])
    assert (stored[POLICY], stored.get(TOKEN)) == (PLACEHOLDER, None)


@pytest.mark.parametrize("is_outdated", [True, False])
def test_the_digest_shows_whether_the_log_is_newer_than_a_page(history, encrypt, tmp_path, is_outdated):
    stored, logged, _ = encrypt(SECRET)
    written = logged if is_outdated else stored
    location = write_node_whose_log_ends_early(history, tmp_path, [{SECRET: written}], [{SECRET: logged}])
    location.database.write_bytes(location.database.read_bytes().replace(written, stored))
    history.repair(location, snapshot=snapshot_of(tmp_path, {SECRET: stored}))
    assert history.stored(location)[SECRET] == written
