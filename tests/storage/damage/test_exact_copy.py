"""Which snapshot and log count as an exact copy of the state."""

import pytest
from caveau.storage.damage import exact_copy
from caveau.storage.location import Location
from caveau.storage.raft.interface import Configuration

from .stores import ALONE, batches, write_raft


def test_a_snapshot_is_not_continued_with_the_log_of_another_history(tmp_path):
    """The logs have the same indexes and terms, as after an operator has put back an older data directory."""
    own = Location(write_raft(tmp_path / "own", batches(5)), is_raft=True)
    other = Location(write_raft(tmp_path / "other", batches(5, size=50)), is_raft=True)
    snapshot = tmp_path / "snapshot"
    snapshot.write_bytes(b"only a rebuild unpacks this")
    base = exact_copy.describe_snapshot(own, snapshot, 3)
    exact_copy.verify(own, base, 6)
    with pytest.raises(exact_copy.NoExactCopy, match="does not have all writes since"):
        exact_copy.verify(other, base, 6)


def test_a_rebuild_reports_an_unreadable_snapshot_even_if_the_log_is_enough(tmp_path):
    location, messages = Location(write_raft(tmp_path / "node", batches(5)), is_raft=True), []
    (snapshot := tmp_path / "snapshot").touch()
    base = exact_copy.describe_snapshot(location, snapshot, 3)
    snapshot.unlink()
    (work := tmp_path / "work").mkdir()
    exact_copy.rebuild(location, base, 6, Configuration(ALONE), work, messages.append)
    assert f"{snapshot} is damaged or missing" in messages[0]
