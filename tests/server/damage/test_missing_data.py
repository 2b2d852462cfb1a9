"""An empty Raft node warns of the snapshots that may be from its lost directory."""

import asyncio

import pytest
from caveau.server.damage.rollback import warn_of_missing_data
from caveau.storage.location import Location
from caveau.storage.snapshots.archive import archive_chunks


@pytest.mark.parametrize(("origin", "warns"), [({}, True), ({"directory": "a neighbour's"}, False)])
def test_only_a_snapshot_of_another_directory_is_ignored(tmp_path, caplog, origin, warns):
    meta = {"time": "2026-01-01T00:00:00Z", "index": 7, "storage": "raft", "cluster_id": "earlier"}
    meta |= {"caveau": "0.4.0", **origin}
    (tmp_path / "snapshots").mkdir()
    (tmp_path / "snapshots/daily.snap").write_bytes(b"".join(archive_chunks([], 0, meta, lambda sums: b"sealed")))
    asyncio.run(warn_of_missing_data(Location(tmp_path / "data", is_raft=True)))
    assert ("do not initialize this node" in caplog.text) == warns
