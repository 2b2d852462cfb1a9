"""The salvage keeps what SQLite can read, and knows where it may have lost rows."""

import asyncio
import os
from contextlib import closing
from random import Random

import pytest
from caveau.storage.damage.salvage import Salvage
from caveau.storage.location import Location
from caveau.storage.sqlite_file.wal import PAGE_BYTES

from .stores import overwrite, write_sqlite

_ciphertext = Random(0).randbytes  # the digest needs values that end differently
ROWS = {f"{'kéy' if number % 2 else 'key'}/{number:03}": _ciphertext(200) for number in range(200)}


@pytest.fixture
def location(tmp_path):
    return Location.find(asyncio.run(write_sqlite(tmp_path / "data", [ROWS])))


def count_kept(location, directory):
    """Check that each row is kept or is known to be possibly missing, and return how many are kept."""
    directory.mkdir()
    with closing(Salvage(location, directory)) as salvage:
        kept = [key for key, value in ROWS.items() if salvage.get(key) == value]
        # A row whose key has changed does not decrypt, so a repair then adds the range around it.
        salvage.gaps += [salvage.range_around(key) for key, _ in salvage.entries() if key not in ROWS]
        assert all(salvage.may_be_missing(key) for key in ROWS if salvage.get(key) is None)
        return len(kept)


@pytest.mark.parametrize(("start", "size"), [(0, PAGE_BYTES), (0, 512), (3, 2), (3584, 512), (3800, 40)])
def test_each_row_that_a_damaged_page_loses_is_in_a_gap(location, tmp_path, start, size):
    intact = location.database.read_bytes()
    for page in range(0, len(intact), PAGE_BYTES):
        location.database.write_bytes(intact)
        overwrite(location.database, page + start, bytes(size))
        kept = count_kept(location, tmp_path / str(page))
        if intact[page] == 10 and size >= 512:  # a leaf loses its own rows, and at most the two that lead to it
            assert kept >= len(ROWS) - int.from_bytes(intact[page + 3 : page + 5]) - 2


def test_a_row_outside_the_damaged_page_that_is_absent_was_deleted(location, tmp_path):
    content = location.database.read_bytes()
    leaf = next(start for start in range(0, len(content), PAGE_BYTES) if content[start] == 10)
    overwrite(location.database, leaf, bytes(PAGE_BYTES))
    with closing(Salvage(location, tmp_path)) as salvage:
        assert 0 < sum(salvage.may_be_missing(f"{key}/deleted") for key in ROWS) < 25
        assert len(salvage.gaps) == 1


def test_a_truncated_file_keeps_its_first_pages(location, tmp_path):
    os.truncate(location.database, location.database.stat().st_size - 2 * PAGE_BYTES)
    assert count_kept(location, tmp_path / "new") > 150


@pytest.mark.parametrize("offset", [0, 837])
def test_a_file_that_ends_within_a_long_value_keeps_the_earlier_rows(tmp_path, offset):
    rows = {f"key/{number:03}": _ciphertext(300 + 700 * (number % 16)) for number in range(32)}
    location = Location.find(asyncio.run(write_sqlite(tmp_path / "data", [rows])))
    kept = []
    for size in reversed(range(offset, location.database.stat().st_size, PAGE_BYTES)):
        os.truncate(location.database, size)
        (directory := tmp_path / str(size)).mkdir()
        with closing(Salvage(location, directory)) as salvage:
            assert all(salvage.may_be_missing(key) for key in rows if salvage.get(key) is None)
            kept.append(sum(salvage.get(key) == value for key, value in rows.items()))
    assert kept[0] > 24
