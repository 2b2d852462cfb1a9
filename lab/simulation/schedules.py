"""Generates random experiments, for ``caveau lab -search`` and for the tests."""

from __future__ import annotations

import random

from ..experiments.language import parse_experiment
from ..experiments.vocabulary import EVENTS


def random_experiment(seed: int) -> str:
    """Return the text of an experiment. Even seeds put safety to the test, and odd ones progress."""
    text = (_lasting_faults if seed % 2 else _overlapping_faults)(random.Random(seed))
    return f"{text}\nexpect progress" if parse_experiment(text).can_check_progress else text


def _overlapping_faults(rng: random.Random) -> str:
    """Many short faults, some of them at exact steps of the algorithm."""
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


def _lasting_faults(rng: random.Random) -> str:
    """Unequal links, a changing load and a few faults, followed by enough time to recover."""
    nodes = rng.choice((2, 3, 3, 5))
    distant, steady = f"n{nodes}", f"writers = {rng.choice((1, 3))} every {rng.choice((200, 1000))}ms"
    lines = [f"nodes = {nodes}", f"rtt = {rng.choice((1, 20, 60))}ms", steady]
    if rng.random() < 0.7:
        lines.append(f"rtt {distant} = {rng.choice((300, 1000))}ms")
    if rng.random() < 0.8:
        links = rng.choice(("", f" {distant}", f" {distant}"))
        lines.append(f"bandwidth{links} = {rng.choice((0.5, 1, 1, 5))}Mbit/s")
    at = 1
    for _ in range(rng.randint(1, 2)):
        target, seconds = rng.choice((distant, distant, "leader")), rng.choice((3, 12, 12))
        if rng.random() < 0.8:
            fault = rng.choice((f"kill {target}", f"pause {target}", f"partition {target} | others"))
            lines.append(f"at {at}s for {seconds}s: {fault}")
        if rng.random() < 0.7:
            burst = rng.choice(("1 of 20KB every 100ms", "24 of 100KB every 20s"))
            lines.append(f"at {at + 1}s for 2s: writers = {burst}")
        at += seconds
        if rng.random() < 0.5:
            lines.append(f"at {at - 0.5}s: snapshot all")
        at += rng.choice((1, 8))
    if rng.random() < 0.3:
        loss = "lose-disk" if nodes > 2 else "timeout"  # one of two voters cannot be replaced
        lines.append(f"at {at}s: " + rng.choice(("add new", "transfer follower", f"{loss} follower")))
    if rng.random() < 0.4:
        lines.append(f"at {at}s: {steady}, 1 of {rng.choice((100, 400))}KB every 15s")
    return "\n".join([*lines, f"at {at + rng.choice((10, 40, 90))}s: end"])
