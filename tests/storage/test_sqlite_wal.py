"""Reading the frames of a damaged SQLite WAL."""

import sqlite3
from contextlib import closing

from caveau.storage.bit_flips import flip_bit
from caveau.storage.sqlite_wal import read_wal, wal_path


def test_a_flipped_bit_in_a_page_or_a_checksum_is_not_mistaken_for_a_wrong_page_number(tmp_path):
    database, damaged = tmp_path / "database", tmp_path / "damaged"
    with closing(sqlite3.connect(database, isolation_level=None)) as connection:
        connection.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t (v); INSERT INTO t VALUES (1)")
        content, frames = wal_path(database).read_bytes(), read_wal(database).frames
    # The frame's checksum is in the 8 bytes before its page.
    for bit in range((frames[0].offset - 8) * 8, (frames[0].offset + 12) * 8):
        wal_path(damaged).write_bytes(flip_bit(content, bit))
        assert [frame[:2] for frame in read_wal(damaged).frames] == [frame[:2] for frame in frames], bit
