"""How a paused node replaces its damaged log."""

from contextlib import closing

import pytest
from caveau.storage.damage.healing import heal_log
from caveau.storage.location import Location
from caveau.storage.raft.log.disk import Directory
from caveau.storage.raft.log.wal import Wal
from caveau.storage.raft.node_storage import recover_log
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine

from .stores import batches, write_raft
from .test_startup import ALL_ROWS, start


@pytest.mark.parametrize(("applied", "is_replaced"), [(20, True), (19, False), (10, False)])
def test_the_log_is_replaced_only_if_all_its_writes_are_applied(tmp_path, applied, is_replaced):
    write_raft(tmp_path, batches(20), applied)
    with closing(Directory(tmp_path)) as disk, closing(SqliteStateMachine(tmp_path)) as state:
        state.open()
        with closing(recover_log(Wal(disk, 1 << 16), state)) as log:
            assert heal_log(Location(tmp_path, is_raft=True), state, log, "the log is damaged") is is_replaced
    assert any(tmp_path.glob("damaged-*/*.wal")) is is_replaced
    assert start(tmp_path) == ALL_ROWS
