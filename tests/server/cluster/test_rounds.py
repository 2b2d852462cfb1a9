"""A few rounds of ``rounds.py``, with a different seed every day."""

import os
import time
from pathlib import Path

import pytest
from caveau.tests.server.cluster.linearizable import Kind, Operation
from caveau.tests.server.cluster.rounds import KINDS, Round, format_summary, servers

pytestmark = pytest.mark.timing

ROUNDS = int(os.environ.get("CAVEAU_ROUNDS", "4"))
TODAY = int(time.time() / 86400)


@pytest.fixture(autouse=True)
def _loop_never_blocks() -> None:
    """Allow blocking calls. The servers are separate processes, and this loop only starts them and writes files."""


@pytest.mark.slow
@pytest.mark.timeout(300 + 60 * ROUNDS)
@pytest.mark.parametrize("database", ["raft", pytest.param("postgresql", marks=pytest.mark.long)], indirect=True)
async def test_histories_are_linearizable_under_faults(tmp_path: Path, database) -> None:
    async with servers(tmp_path, TODAY, postgresql=database) as rounds:
        for count, kinds in ((2, ["all killed"]), (ROUNDS - 2, rounds.kinds)):
            async for round_ in rounds.run(count, kinds):
                assert not round_.violations, round_.kind
                assert round_.writes
        assert not await rounds.verify_all_rounds()
    print(format_summary(rounds.done))


def test_outage_durations() -> None:
    round_ = Round("all killed", began=10.0, ended=13.0, quorum_restored=14.0)
    for ended in (9.0, 9.5, 10.5, 16.0, 16.5, 29.0):
        round_.add("k", Operation(Kind.WRITE, ended - 0.1, ended, "v", 1))
    round_.add("k", Operation(Kind.WRITE, 12.0, value="v"))
    round_.add("k", Operation(Kind.REFUSED, 12.0, 12.1))
    assert (round_.outage, round_.restarted, round_.resumed) == (12.5, 3.0, 2.0)
    lines = format_summary([round_, Round(KINDS[0])]).splitlines()
    assert lines[0].startswith("2 rounds: 0 requests, 6 writes acknowledged, 1 of unknown outcome")
    assert [line.split()[-2:] for line in lines[2:]] == [
        ["12.50", "12.50"],
        ["3.00", "3.00"],
        ["2.00", "2.00"],
        ["0.00", "0.00"],
    ]
