"""Checks the five lines of the contract in docs/backup.md against a model, without starting any process."""

import errno
import os
import random
import shutil
from dataclasses import replace

import pytest
from caveau.framework.errors import InvalidRequest, StorageDamaged
from caveau.server.seal.root_key import UNENCRYPTED_KEYS
from caveau.storage.bit_flips import flip_bit
from caveau.storage.inmem import InmemStore
from caveau.storage.repair.location import Location
from caveau.storage.sqlite_wal import PAGE_BYTES
from caveau.tests.server.harness import Server
from caveau.tests.server.maintenance.integrity.test_damaged_entries import data, repair, verify
from caveau.tests.storage.repair.stores import overwrite

from .contract import check, repair_both_ways, repair_stopped
from .model import DENIED, record_model

FAULTS = FLIPPED_BIT, GARBLED_ENTRIES, OVERWRITTEN_SECTORS, UNREADABLE_SECTOR = "bit", "entries", "sectors", "EIO"
SECTOR_BYTES = 512


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    return record_model(tmp_path_factory.mktemp("model"))


@pytest.fixture(scope="module")
def images(model, tmp_path_factory):
    return {kind: model.history.write(kind, tmp_path_factory.mktemp(kind) / "data") for kind in ("raft", "sqlite")}


def garbled(model, keys, rng):
    return {key: rng.randbytes(len(model.history.entries[key])) for key in keys}


def make_unreadable(monkeypatch, file, start):
    inode, pread = file.stat().st_ino, os.pread

    def failing_pread(descriptor, size, offset):
        if os.fstat(descriptor).st_ino == inode and offset <= start < offset + size:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return pread(descriptor, size, offset)

    monkeypatch.setattr(os, "pread", failing_pread)


def test_the_model_has_both_valid_and_revoked_access(model):
    denied = {name for name, result in model.expected.items() if result == DENIED}
    assert denied >= {"login deleted", "login disabled", "login enforced", "token revoked", "token restricted"}
    assert denied >= {"login strict", "transit 1", "0/1", "1/1", "2/2"}
    assert not denied & {"login ann", "token valid", "transit 2", "0/2"}
    assert sum(name.startswith(("CRL", "certificate")) for name in denied) == 4


@pytest.mark.parametrize(
    ("part", "has_snapshot", "has_alarm"),
    [("/revoked/", False, False), ("/revoked-by/", False, False), ("/metadata/3", True, True), ("mount", False, True)],
)
def test_the_rest_of_an_object_replaces_its_lost_entry(model, images, tmp_path, part, has_snapshot, has_alarm):
    if part == "mount":
        part = "/core/mounts/" + model.history.key("/metadata/3").split("/")[3]
    key = min(key for key in model.history.entries if part in key)
    result = repair_both_ways(model, images["sqlite"], tmp_path, garbled(model, [key], random.Random(0)), has_snapshot)
    assert (result.damaged, result.has_alarm) == (set(), has_alarm)
    assert has_alarm or result.observed == model.expected


@pytest.mark.parametrize("other", ["/core/mounts-changed", "/metadata/3"])
def test_a_lost_mount_is_restored_despite_other_damage(model, images, tmp_path, other):
    mount = "/core/mounts/" + model.history.key("/metadata/3").split("/")[3]
    damage = garbled(model, map(model.history.key, (mount, other)), random.Random(0))
    assert repair_both_ways(model, images["sqlite"], tmp_path, damage, has_snapshot=False).damaged == set()


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_secret_that_has_lost_both_its_mount_and_its_metadata_is_not_hidden(model, tmp_path, has_snapshot):
    metadata = model.history.key("/metadata/3")
    lost = [metadata, model.history.key(f"/core/mounts/{metadata.split('/')[3]}")]
    entries = {key: value for key, value in model.history.entries.items() if key not in lost}
    location = replace(model.history, batches=[entries]).write("sqlite", tmp_path / "data")
    check(model, repair_stopped(model, location, has_snapshot), lost)


def test_the_raft_log_replaces_a_recent_write_without_loss(model, images, tmp_path):
    damage = garbled(model, [model.history.key("/policy/deny")], random.Random(0))
    result = repair_both_ways(model, images["raft"], tmp_path, damage, has_snapshot=True)
    assert (result.observed, result.has_alarm, result.damaged) == (model.expected, False, set())


async def test_verification_names_an_entry_that_an_object_lacks(model):
    server, version = Server(InmemStore()), model.history.key("/versions/3/2")
    server.store.replace({key: value for key, value in model.history.entries.items() if key != version})
    server.keys, server.root = model.history.keys, model.history.root
    await server.unseal()
    assert await verify(server) == ["kv-v2/3, version 2"]
    assert await repair(server, discard=True) == {"kv-v2/3, version 2": "discarded"}
    assert (await data(server, "kv-v2/metadata/3"))["versions"]["2"]["destroyed"]
    assert await verify(server) == []
    await server.seal()


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(4, 1000))])
def test_random_damage(model, images, tmp_path, monkeypatch, seed):
    rng, fault, entries = random.Random(seed), FAULTS[seed % len(FAULTS)], model.history.entries
    image, has_snapshot = images[rng.choice(sorted(images))], rng.random() < 0.6
    keys = rng.sample(sorted(entries.keys() - UNENCRYPTED_KEYS), rng.randint(1, 3))
    if fault == FLIPPED_BIT:
        damage = {key: flip_bit(entries[key], rng.randrange(8 * len(entries[key]))) for key in keys}
        result = repair_both_ways(model, image, tmp_path, damage, has_snapshot)
        assert (result.observed, result.has_alarm, result.damaged) == (model.expected, False, set())
    elif fault == GARBLED_ENTRIES:
        repair_both_ways(model, image, tmp_path, garbled(model, keys, rng), has_snapshot)
    else:
        location = Location.find(shutil.copytree(image.directory, tmp_path / "data"))
        content = location.database.read_bytes()
        start = rng.randrange(0, len(content), SECTOR_BYTES)
        size = min(SECTOR_BYTES * rng.choice((1, 8)), len(content) - start)
        if fault == UNREADABLE_SECTOR:
            make_unreadable(monkeypatch, location.database, start)
        else:
            overwrite(location.database, start, rng.choice((bytes, rng.randbytes))(size))
        pages = content[start - start % PAGE_BYTES : start + size + -(start + size) % PAGE_BYTES]
        # A large value is stored apart from its key.
        lost = [
            key
            for key, value in entries.items()
            if any(part in pages for part in (key.encode(), value[:17], value[-16:]))
        ]
        check_lost_pages(model, location, lost, has_snapshot)


def check_lost_pages(model, location, lost_keys, has_snapshot):
    try:
        result = repair_stopped(model, location, has_snapshot)
    except (StorageDamaged, InvalidRequest) as error:  # nothing can be decrypted without the keys
        if has_snapshot or UNENCRYPTED_KEYS.isdisjoint(lost_keys) or "snapshot" not in str(error):
            raise
        result = repair_stopped(model, location, has_snapshot=True)
    check(model, result, lost_keys, are_keys_known=False)
