"""Checks the guarantees in docs/details/repair.md against a model, without starting any process."""

import errno
import os
import random
import shutil
from dataclasses import replace
from itertools import pairwise

import pytest
from caveau.common.errors import InvalidRequest, StorageDamaged
from caveau.server.seal.root_key import UNENCRYPTED_KEYS
from caveau.storage.damage.bit_flips import flip_bit
from caveau.storage.location import Location
from caveau.storage.sqlite_file.wal import PAGE_BYTES
from caveau.tests.storage.damage.stores import overwrite

from .contract import check, repair_both_ways, repair_stopped
from .model import DAMAGED, DENIED, record_model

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


@pytest.mark.parametrize("allow_older", [False, True])
@pytest.mark.parametrize(
    ("part", "probe"),
    [
        ("/policy/deny", "token restricted"),
        ("/identity/entity/", "login disabled"),
        ("/mfa/enforcement/", "login enforced"),
        ("/revoked", "certificate "),
        ("/revoked", "CRL "),
    ],
)
def test_a_lost_restriction_denies_or_is_undone_with_consent_and_an_alarm(model, tmp_path, part, probe, allow_older):
    entries = model.history.entries
    damage = garbled(model, [key for key in entries if part in key], random.Random(0))
    location = replace(model.history, batches=[entries | damage]).write("sqlite", tmp_path / "data")
    result = repair_stopped(model, location, has_snapshot=True, allow_older=allow_older)
    denied = [name for name, expected in model.expected.items() if name.startswith(probe) and expected == DENIED]
    assert damage
    assert denied
    assert (allow_older and result.has_alarm) or {result.observed[name] for name in denied} <= {DENIED, DAMAGED}


def test_the_raft_log_replaces_a_recent_write_without_loss(model, images, tmp_path):
    damage = garbled(model, [model.history.key("/policy/deny")], random.Random(0))
    for result in repair_both_ways(model, images["raft"], tmp_path, damage, has_snapshot=True):
        assert (result.observed, result.has_alarm, result.damaged) == (model.expected, False, set())


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(4, 1000))])
def test_random_damage(model, images, tmp_path, monkeypatch, seed):
    rng, fault, entries = random.Random(seed), FAULTS[seed % len(FAULTS)], model.history.entries
    image, has_snapshot = images[rng.choice(sorted(images))], rng.random() < 0.6
    keys = rng.sample(sorted(entries.keys() - UNENCRYPTED_KEYS), rng.randint(1, 3))
    if fault == FLIPPED_BIT:
        damage = {key: flip_bit(entries[key], rng.randrange(8 * len(entries[key]))) for key in keys}
        repair_both_ways(model, image, tmp_path, damage, has_snapshot)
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
        # SQLite reaches the row between two pages only through them, and the pages only through their parent.
        keys = sorted(entries)
        lost += [other for pair in pairwise(keys) if not set(pair).isdisjoint(lost) for other in pair]
        is_leaf = start >= PAGE_BYTES and all(kind in (0, 10) for kind in pages[::PAGE_BYTES])
        large = [key for key, value in entries.items() if len(value) > 800]
        is_of_large_values = start >= PAGE_BYTES and all(kind in (0, 5, 13) for kind in pages[::PAGE_BYTES])
        check_lost_pages(model, location, [*lost, *large] if is_leaf or is_of_large_values else keys, has_snapshot)


def check_lost_pages(model, location, lost_keys, has_snapshot):
    try:
        result = repair_stopped(model, location, has_snapshot)
    except (StorageDamaged, InvalidRequest) as error:  # nothing can be decrypted without the keys
        if has_snapshot or UNENCRYPTED_KEYS.isdisjoint(lost_keys) or "-snapshot" not in str(error):
            raise
        result = repair_stopped(model, location, has_snapshot=True)
    if result is not None:
        check(model, result, lost_keys)
