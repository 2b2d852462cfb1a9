"""SIGKILL at any moment loses no acknowledged write and leaves no partial batch."""

import asyncio
import os
import random
from pathlib import Path

import pytest
from caveau.tests.storage.writing import KEYS_PER_BATCH, open_store, padding, write
from caveau.tests.support.forked import forked

pytestmark = pytest.mark.timing

ROUNDS = int(os.environ.get("CAVEAU_KILL_ROUNDS", "25"))
WRITERS = 8


async def verify_store(kind: str, path: Path, acknowledged: dict[int, int]) -> None:
    """Assert that each writer's last batch is complete and not older than its acknowledged one.

    Updates ``acknowledged`` with the batch numbers that are stored.
    """
    store = await open_store(kind, path)
    try:
        for w in range(WRITERS):
            stored = [await store.get(f"{k}/w{w}") for k in range(KEYS_PER_BATCH)]
            numbers = {-1 if value is None else int(value.rstrip(b".")) for value in stored}
            assert len(numbers) == 1, f"writer {w}: a batch is half there: {numbers}"
            (number,) = numbers
            assert number >= acknowledged[w], f"writer {w}: {acknowledged[w]} was acknowledged, {number} is there"
            assert stored == [
                None if number < 0 else b"%d%b" % (number, padding(number, k)) for k in range(KEYS_PER_BATCH)
            ]
            assert await store.list(f"fresh/w{w}/") == ([] if number < 0 else [str(number)])
            acknowledged[w] = number
    finally:
        await store.close()


@pytest.mark.slow
@pytest.mark.timeout(300 + 4 * ROUNDS)
@pytest.mark.parametrize("kind", ["sqlite", "raft"])
def test_killed_at_any_moment(tmp_path: Path, kind: str) -> None:
    rng = random.Random(0)
    acknowledged = dict.fromkeys(range(WRITERS), -1)
    total, pipe = 0, tmp_path / "pipe"
    os.mkfifo(pipe)
    for _ in range(ROUNDS):
        child = forked(write, kind, tmp_path / "data", [number + 1 for number in acknowledged.values()], pipe)
        with pipe.open("rb") as lines:
            assert lines.readline() == b"open\n"
            for _ in range(rng.randint(0, rng.choice([5, 300]))):
                w, number = map(int, lines.readline().split())
                acknowledged[w] = number
                total += 1
            child.kill()
            for line in lines.read().splitlines(keepends=True):
                if line.endswith(b"\n"):
                    w, number = map(int, line.split())
                    acknowledged[w] = number
                    total += 1
        child.join()
        asyncio.run(verify_store(kind, tmp_path / "data", acknowledged))
    print(f"{ROUNDS} kills, {total} batches acknowledged")
