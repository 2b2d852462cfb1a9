"""Random experiments: no guarantee is ever violated, and every cluster recovers.

``CAVEAU_SIMULATIONS=1000 pytest tests/lab/simulation/test_random.py`` runs more of them.
"""

from __future__ import annotations

import os
import random

import pytest
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.experiments.vocabulary import EVENTS
from caveau.lab.simulation.world import simulate_run

pytestmark = pytest.mark.heavy

ROUNDS = int(os.environ.get("CAVEAU_SIMULATIONS", "4"))


def random_experiment(rng: random.Random) -> str:
    nodes = rng.choice((3, 3, 5))
    lines = [
        f"nodes = {nodes}",
        f"rtt = {rng.choice((1, 10, 50))}ms",
        f"loss = {rng.choice((0, 0, 1, 3))}%",
        f"writers = {rng.choice((1, 3))} every {rng.choice((10, 50))}ms",
        "readers = 2 on all every 50ms",
        "at 5s: end",
    ]
    if rng.random() < 0.3:
        lines.append(f"rtt n{nodes} = {rng.choice((100, 300))}ms")
    if rng.random() < 0.2:
        lines.append(f"election = {rng.choice((200, 400, 2000))}ms")
    for _ in range(rng.randint(1, 5)):
        target = rng.choice((f"n{rng.randint(1, nodes)}", "leader", "follower", "all"))
        cut = "n2" if target == "all" else target
        delay = rng.choice((50, 500, 1500, 6000))
        fault = rng.choice(
            [f"partition {cut} | others", f"partition {cut} -> others", f"partition others -> {cut}", f"pause {target}",
             f"kill {target}", f"disk-delay {target} = {delay}ms"]
        )  # fmt: skip
        lines.append(f"at {rng.uniform(0, 4):.3f}s for {rng.choice((0.1, 0.5, 1, 3))}s: {fault}")
    if rng.random() < 0.5:
        lines.append(f"writers = {rng.choice((20, 100))}/s")
    if rng.random() < 0.5:
        message = rng.choice(("AppendEntries", "AppendEntriesResponse", "RequestVote", "PreVoteResponse", "no-op"))
        lines.append(f"at {rng.uniform(0, 4):.3f}s for 1s: drop {message} n{rng.randint(1, nodes)}")
    if rng.random() < 0.7:
        action = rng.choice(("timeout", "remove", "lose-disk", "corrupt-disk"))
        action = rng.choice((f"{action} leader", f"{action} n{rng.randint(1, nodes)}", "add new"))
        lines.append(f"at {rng.uniform(0, 4):.3f}s: {action}")
    lines += [f"{rule} = off" for rule in ("pre-vote", "leases") if rng.random() < 0.2]  # neither is needed for safety
    for _ in range(rng.randint(0, 3)):
        event = rng.choice(list(EVENTS)).replace("TYPE", rng.choice(("AppendEntries", "RequestVote", "no-op")))
        fault = rng.choice(
            ("kill it", "pause it", "partition it | others", "drop AppendEntries it", "clock-rate it = 0.9")
        )
        action = rng.choice(("transfer follower", "snapshot all", "timeout it"))
        reaction = f"for 500ms 2 times: {fault}" if rng.random() < 0.6 else f"3 times: {action}"
        lines.append(f"after {rng.uniform(0, 3):.3f}s when any {event} {reaction}")
    if rng.random() < 0.2:
        lines.append("check-quorum = off")
    return "\n".join(lines)


@pytest.mark.parametrize("seed", range(ROUNDS))
def test_random_experiments(seed):
    text = random_experiment(random.Random(seed))
    assert simulate_run(parse_experiment(text), seed).violations == [], text
