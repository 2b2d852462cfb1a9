"""Generates random experiments, for ``caveau lab -search`` and for the tests."""

import random
from collections.abc import Iterator

from ..experiments.language import parse_experiment
from ..experiments.vocabulary import EVENTS, STRESSES

SEEDS_PER_LONG_EXPERIMENT = 40
"""An experiment about progress costs as much as ten or twenty about safety."""
_ELECTION_EVENTS = ("becomes candidate", "sends RequestVoteResponse", "becomes leader", "sends no-op", "commits")
_WRITE_EVENTS = ("sends AppendEntries", "is about to commit", "commits")
_MESSAGES = ("AppendEntries", "AppendEntriesResponse", "RequestVote", "RequestVoteResponse", "PreVoteResponse", "no-op")


def random_experiment(seed: int) -> str:
    """Return the text of an experiment. Most put safety to the test, and a few long ones progress."""
    rng = random.Random(seed)
    text = "\n".join(_short_experiment(rng, seed)) if seed % SEEDS_PER_LONG_EXPERIMENT else _lasting_faults(rng)
    return f"{text}\nexpect progress" if parse_experiment(text).can_check_progress else text


def random_sequel(rng: random.Random, at: float, nodes: tuple[str, ...]) -> list[str]:
    """Return faults that may turn a wrong step at the time ``at`` into a loss."""
    start = f"at {at + rng.choice((0.0002, 0.0002, 0.002, 0.02, 0.06, 0.11)):.4f}s"
    odds = {
        # Without this, messages that are already in flight may repair the mistake.
        f"at {max(at - 0.2, 0):.4f}s for 0.5s: drop no-op": 0.5,
        f"{start}: restart all": 0.3,
        f"{start}: heal": 0.5,
        f"{start} for 3s: kill leader": 0.8,
        f"{start} for 3s: {_outage(rng, rng.choice(nodes))}": 0.3,
        f"{start} for 10ms: power-cut all": 0.5,
    }
    return [line for line, probability in odds.items() if rng.random() < probability]


def _short_experiment(rng: random.Random, seed: int) -> Iterator[str]:
    """One theme, with a few settings and other faults. With every fault at once, a cluster would only be down."""
    themes = (
        _failovers, _minority, _snapshots, _late_messages, _deposed_leader, _crashes, _failovers, _damage, _minority,
        _membership, _rival_changes, _slow_disk, _needless_snapshot, _rival_snapshots, _forgetful_voter, _readmission,
        _needless_snapshot,
    )  # fmt: skip
    theme = themes[seed % len(themes)]  # in turn, so that even a short search tries all of them
    counts = {
        _minority: (3, 4, 5, 5),
        _membership: (1, 2, 3, 4, 5),
        _rival_changes: (3, 4, 4, 4, 5),
        _readmission: (3, 4, 4),
        _forgetful_voter: (3, 3, 5, 5),
    }
    count = rng.choice(counts.get(theme, (3, 3, 3, 5)))
    nodes = [f"n{number + 1}" for number in range(count)]
    yield f"nodes = {count}"
    yield f"writers = {rng.choice(('1 every 300ms', '1 every 300ms', '2 every 500ms', '4/s'))}"
    timeouts = rng.choice(("stress = mixed-timeouts", "election = 400ms"))
    odds = {f"stress = {name}": 0.25 for name in STRESSES if name not in ("mixed-timeouts", "duplicates")} | {
        "stress = fast-reconnect": 0.8,
        "stress = small-batches": 0.5,
        f"readers = {count} on all every 300ms": 0.4,
        f"rtt = {rng.choice((10, 10, 50))}ms": 0.4,
        f"rtt {rng.choice(nodes)} = {rng.choice((30, 100, 300))}ms": 0.15,
        f"loss = {rng.choice((1, 3, 10))}%": 0.15,
        f"disk-delay {rng.choice(('followers', rng.choice(nodes)))} = 20ms": 0.3,
        f"clock-rate {rng.choice(nodes)} = {rng.choice((0.9, 1.1))}": 0.1,
        timeouts: 0.15,
        # Safety needs none of these rules, and each can hide a mistake in another.
        "pre-vote = off": 0.3,
        "leases = off": 0.15,
        "check-quorum = off": 0.15,
    }
    if theme is _needless_snapshot:  # The follower must get many entries without a response, and the snapshot in time.
        odds |= {"stress = small-batches": 0.1, "stress = fast-reconnect": 1.0}
    yield from (line for line, probability in odds.items() if rng.random() < probability)
    yield from theme(rng, nodes)
    for _ in range(rng.choice((0, 0, 1, 2, 5))):
        yield _any_fault(rng, nodes)
    if rng.random() < (0.9 if theme in (_snapshots, _late_messages, _rival_snapshots, _readmission) else 0.3):
        yield "stress = duplicates"
    if theme in (_late_messages, _slow_disk):  # Only the damaged log has the latest entries, which are not committed.
        yield from ("at 2.6s for 0.1s: writers = 50/s", "at 2.6s for 0.1s: drop AppendEntriesResponse")
        yield f"at 2.7s: corrupt-disk {rng.choice(nodes)}"
    seconds = {_failovers: 6, _rival_changes: 6, _slow_disk: 3, _needless_snapshot: 3, _forgetful_voter: 5}.get(
        theme, 4
    )
    yield f"at {seconds}s: end"


def _time(rng: random.Random, earliest: float, latest: float) -> str:
    return f"{rng.uniform(earliest, latest):.2f}s"


def _outage(rng: random.Random, node: str) -> str:
    return rng.choice(("kill {}", "power-cut {}", "partition {} | others", "drop AppendEntries {}")).format(node)


def _any_fault(rng: random.Random, nodes: list[str]) -> str:
    start, node, times = f"at {_time(rng, 0, 3)}", rng.choice(("leader", rng.choice(nodes))), ""
    if rng.random() < 0.6:
        event = rng.choice(list(EVENTS)).replace("TYPE", rng.choice(_MESSAGES))
        start, node, times = f"after {_time(rng, 0, 2)} when any {event}", "it", rng.choice(("", " 2 times"))
    if rng.random() < 0.35:
        action = rng.choice(
            (f"transfer {rng.choice(nodes)}", "snapshot all", f"timeout {node}", "timeout all", f"disconnect {node}",
             f"stall leader -> {rng.choice(('follower', 'others'))}")
        )  # fmt: skip
        return f"{start}{times}: {action}"
    fault = rng.choice(
        (_outage(rng, node), _outage(rng, node), f"partition {node} -> others", f"partition others -> {node}",
         f"pause {node}", "power-cut all", f"drop {rng.choice(_MESSAGES)} {node}", f"loss {node} = 30%",
         f"disk-delay {node} = {rng.choice((50, 500, 1500, 6000))}ms")
    )  # fmt: skip
    return f"{start} for {rng.choice((0.01, 0.5, 1, 2))}s{times}: {fault}"


def _failovers(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A leader fails with unfinished work, and its successors and their voters fail during the elections."""
    if rng.random() < 0.7:
        yield f"at 0.1s for 0.6s: drop AppendEntries n1 -> {rng.choice(('others', 'others', nodes[-1]))}"
    yield f"after 0.4s when n1 sends AppendEntries for {_time(rng, 0.5, 2)}: {_outage(rng, 'it')}"
    for event in _ELECTION_EVENTS:
        if rng.random() < (0.7 if event == "becomes leader" else 0.25):
            length = rng.choice(("10ms", _time(rng, 1, 2), _time(rng, 2, 3)))
            yield f"after 0.7s when any {event} for {length}{rng.choice(('', '', ' 2 times'))}: {_outage(rng, 'it')}"


def _minority(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A leader keeps getting requests on the smaller side of a partition, and may lead again afterwards."""
    size, healed_at = (len(nodes) - 1) // 2, rng.uniform(1.5, 2.5)
    fault = rng.choice(("partition", "drop AppendEntries", "drop AppendEntries"))
    yield f"at 0.1s for {healed_at:.2f}s: {fault} {' '.join(nodes[:size])} | others"
    if rng.random() < 0.7:
        yield "at 0.1s for 0.3s: writers = 50/s"
    if rng.random() < 0.7:
        yield from (f"at {_time(rng, 0.1, 0.6)}: demote {node}" for node in rng.sample(nodes[size:], 2))
    else:  # the node does not hear of its removal, and contacts a leader that cannot commit it
        yield from (f"at 0.15s: remove {nodes[-1]}", f"at {_time(rng, 0.2, 0.5)}: timeout {nodes[-1]}")
    if rng.random() < 0.3:
        yield f"when any becomes leader: demote {rng.choice(nodes)}"
    if rng.random() < 0.5:
        yield f"at {_time(rng, 1, healed_at)} for 2s: {_outage(rng, rng.choice(nodes[:2]))}"
    yield f"at {_time(rng, healed_at + 0.1, 3.5)}: transfer {rng.choice(('n1', 'n1', nodes[-1]))}"


def _deposed_leader(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """Clients keep reading while the other nodes replace a leader as early as they can."""
    yield f"at 0.1s for 2s: readers = 1 on n1 every 20ms, 1 on {rng.choice(nodes)} every 100ms"
    event = rng.choice((*_WRITE_EVENTS, "sends TimeoutNow"))
    if event == "sends TimeoutNow":
        yield "at 0.2s: transfer follower"
    start = f"after 0.1s when n1 {event}"
    if rng.random() < 0.3:  # it still reaches most nodes, but they are learners
        learners = nodes[1 : len(nodes) // 2 + 1]
        yield from (f"at {0.04 * number}s: demote {node}" for number, node in enumerate(learners))
        yield f"{start} for 2s: partition n1 {' '.join(learners)} | others"
    else:
        yield f"{start} for 2s: partition n1 | {rng.choice(('others', 'others', nodes[-1]))}"
    for line in (
        f"{start}: disconnect n1",
        f"{start} for {_time(rng, 0.5, 1.8)}: pause n1",
        f"{start} for 10ms: kill follower",
        f"at {_time(rng, 0.4, 1)}: timeout {nodes[-1]}",
    ):
        if rng.random() < 0.5:
            yield line


def _crashes(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """Nodes lose their power just after they have promised something."""
    yield f"after 0.1s when leader {rng.choice(_WRITE_EVENTS)} for {_time(rng, 0, 1.5)}: power-cut it"
    for event in rng.sample((*_ELECTION_EVENTS, "sends AppendEntriesResponse", "receives AppendEntries"), 3):
        yield f"after 0.1s when any {event} for 10ms: power-cut {rng.choice(('it', 'it', 'followers', 'all'))}"


def _damage(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A minority of the nodes needs a repair, and a snapshot transfer is interrupted."""
    action = rng.choice(("corrupt-disk", "corrupt-disk", "corrupt-state", "lose-disk"))
    yield f"at 0.1s for {_time(rng, 0.5, 2)}: {_outage(rng, rng.choice(nodes))}"
    yield f"at {_time(rng, 0.5, 1.5)}: snapshot all"
    if rng.random() < 0.5:
        yield f"when any {rng.choice((*_ELECTION_EVENTS, 'sends AppendEntriesResponse'))}: {action} it"
    else:
        at = rng.uniform(0, 2)  # the node has entries that only its log knows of, because they are not committed
        yield from (f"at {at:.2f}s for 0.1s: {each}" for each in ("writers = 50/s", "drop AppendEntriesResponse"))
        yield f"at {at + 0.1:.2f}s: {action} {rng.choice(nodes)}"
    if len(nodes) == 5 and action != "lose-disk":
        yield f"at {_time(rng, 0, 2)}: {rng.choice((action, 'remove', 'demote'))} {rng.choice(nodes)}"
    event = rng.choice(("sends InstallSnapshot", "receives InstallSnapshot", "sends InstallSnapshotResponse"))
    yield f"when any {event} for {_time(rng, 0, 1)}: {_outage(rng, 'it')}"


def _membership(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """The membership changes while leaders fail."""
    node = rng.choice(nodes)
    for changes in rng.sample(
        (("add new",), (f"remove {node}", f"add {node}"), (f"demote {node}", f"promote {node}")), 2
    ):
        yield from (f"at {_time(rng, 1.5 * step, 1.5 * step + 1)}: {change}" for step, change in enumerate(changes))
    yield f"after {_time(rng, 0, 1)} when any appends a configuration for {_time(rng, 0, 2)}: {_outage(rng, 'it')}"
    yield f"when any becomes leader: demote {rng.choice(nodes)}"
    if rng.random() < 0.6:  # the nodes act on a change that is not committed yet
        yield "when any appends a configuration for 0.1s 3 times: drop AppendEntriesResponse"
        yield "when any appends a configuration 3 times: timeout all"


def _rival_changes(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A leader cannot replicate a membership change. Its successor starts another one, and the cluster splits.

    With an even number of voters, each half can then be a majority of its own configuration.
    """
    node, elected = rng.choice(nodes[1:]), "when any becomes leader"
    yield f"at 0.1s for {_time(rng, 1.5, 3)}: drop AppendEntries n1 -> others"
    yield f"at {_time(rng, 0.1, 0.5)}: demote {node}"
    yield f"{elected}: demote {rng.choice(('n1', rng.choice(nodes)))}"
    yield f"{elected} for {_time(rng, 2, 4)}: partition it {rng.choice((node, rng.choice(nodes)))} | others"


def _snapshots(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """Snapshots reach a former leader with many conflicting entries, and a node whose log goes beyond them."""
    healed_at = rng.uniform(1.6, 2.2)
    yield f"at 0.1s for {healed_at:.2f}s: {rng.choice(('partition', 'drop AppendEntries'))} n1 | others"
    yield f"at 0.1s for 0.3s: writers = {rng.choice((10, 50, 50))}/s"
    yield f"at {healed_at:.2f}s: snapshot all"
    if rng.random() < 0.5:
        yield f"at 0.45s: demote {nodes[-1]}"
    if rng.random() < 0.8:
        yield f"at 2.6s: corrupt-state {rng.choice(nodes)}"
        yield "at 2.85s for 0.2s: writers = 100/s"
        yield "at 2.85s for 0.2s: drop AppendEntriesResponse"


def _needless_snapshot(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A leader misses a follower's responses, and sends it a snapshot of entries that it has, or has even compacted."""
    node, others, at = nodes[-1], " ".join(nodes[1:-1]), rng.uniform(0.5, 0.8)
    yield f"at 0.1s for {at - 0.1:.2f}s: writers = 50/s"
    yield f"at 0.1s for {at + 0.04:.2f}s: drop AppendEntriesResponse {node} -> n1"
    if rng.random() < 0.7:  # its log goes beyond the snapshot, but it does not know what is committed
        yield f"at {at - 0.3:.2f}s for 0.8s: rtt n1 | {others} = {rng.choice((200, 250))}ms"
        yield f"at {at - 0.05:.2f}s for {_time(rng, 0.3, 0.6)}: drop AppendEntries n1 -> {node}"
        yield f"at {at + 0.05:.2f}s for 0.4s: drop AppendEntriesResponse {others} -> n1"
    else:  # the snapshot is outdated when it arrives
        yield f"after {at:.2f}s when n1 sends InstallSnapshot: snapshot {node}"
    yield from (f"at {at + 0.1:.2f}s: snapshot n1", f"at {at + 0.14:.2f}s: disconnect n1 | {node}")


def _rival_snapshots(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A follower needs one snapshot after another, while the leader or the members change during the slow copy."""
    node = nodes[-1]
    if rng.random() < 0.5:  # copies of the messages of each transfer arrive during the next one
        yield from (f"disk-delay {node} = 40ms", "at 0.1s for 2.5s: writers = 10/s")
        yield f"at 0.1s for 3s: rtt {node} = {rng.choice((10, 100))}ms"
        for at in (0.1, 1.0, 1.9, 2.8):
            yield from (f"at {at}s: snapshot {node}", f"at {at + 0.1:.1f}s: corrupt-state {node}")
        return
    for at in (0.1, 1.5):
        yield f"at {at}s for 0.5s: writers = 30/s"
        yield f"at {at}s for 0.6s: {rng.choice(('kill {}', 'drop AppendEntries {}')).format(node)}"
        yield from (f"at {at + 0.55:.2f}s: snapshot all", f"at {at + 0.6:.2f}s: disconnect {node}")
    at = rng.choice((0.1, 1.5)) + 0.58
    change = rng.choice((f"transfer {nodes[1]}", f"transfer {nodes[1]}", f"demote {node}", f"remove {node}"))
    yield f"at {at:.2f}s for 0.6s: disk-delay n1 = {rng.choice((150, 400))}ms"
    yield f"at {_time(rng, at, at + 0.3)}: {change}"
    if rng.random() < 0.5:  # a transfer would wait for the slow disk, but this election does not
        yield from ("leases = off", "pre-vote = off", f"at {_time(rng, at, at + 0.3)}: timeout {nodes[1]}")


def _forgetful_voter(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A node loses entries that only it and the leader have. Before it has caught up, it must vote or take over."""
    node, behind = nodes[1], " ".join(nodes[len(nodes) // 2 + 1 :])
    change = rng.choice(("", "", f"demote {nodes[-1]}", f"remove {nodes[-1]}", f"promote {nodes[-1]}"))
    if change.startswith("promote"):
        yield f"at 0.05s: demote {nodes[-1]}"
    else:
        yield f"at 0.1s for 4s: drop AppendEntries n1 -> {behind}"
    if change:  # it must ask the members of two configurations
        yield from ("at 0.4s for 1.5s: drop AppendEntriesResponse", f"at 0.42s: {change}")
        yield f"at 0.45s for {_time(rng, 0.5, 1.5)}: partition {node} | {nodes[-1]}"
    yield from ("at 0.5s for 3s: drop AppendEntries n1 -> others", f"at 0.5s: corrupt-disk {node}")
    if len(nodes) == 5 and not change and rng.random() < 0.7:
        yield f"at {_time(rng, 0.4, 0.6)}: corrupt-disk {nodes[2]}"
    yield f"after 0.5s when {node} receives RecoveryResponse 6 times: transfer {node}"
    for at in (1.3, 2.0, 2.7):
        yield f"at {_time(rng, at, at + 0.5)}: timeout {rng.choice((node, nodes[-1], nodes[-1]))}"
    if rng.random() < 0.7:
        yield "pre-vote = off"
    if rng.random() < 0.5:
        yield f"at {_time(rng, 1.2, 2)} for 2s: kill n1"


def _readmission(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """A removed node is added again, while the notice of its removal is on its way, or unknown to a follower."""
    node, at = nodes[-1], rng.uniform(0.6, 1.4)
    yield from (f"at 0.1s: remove {node}", f"at {at:.2f}s: add {node}")
    if rng.random() < 0.5:  # it keeps running, and asks for votes
        yield f"at 0.1s for {at - 0.1:.2f}s: drop NodeRemoved"
        yield from (f"at {_time(rng, 0.2, at)}: timeout {node}" for _ in range(2))
    if rng.random() < 0.6:  # this node still gets heartbeats, so it takes its configuration for the current one
        yield f"at {at - 0.05:.2f}s: stall n1 -> {nodes[1]}"
        yield from (f"at {at + 0.3 + 0.15 * step:.2f}s: timeout {node}" for step in range(6))
    else:
        yield f"at {_time(rng, 0.2, at)} for 1.5s: drop AppendEntries n1 -> {nodes[1]}"
    if rng.random() < 0.5:
        yield f"at {_time(rng, 0.2, 2.5)}: {rng.choice((f'transfer {nodes[1]}', f'disconnect {node}'))}"


def _slow_disk(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """Requests collect while a follower waits for its disk. It then handles them all at once, or loses its power."""
    node = rng.choice(nodes[1:])
    yield f"at 0.1s for 1s: disk-delay {node} = {rng.choice((500, 800))}ms"
    yield from ("at 0.1s for 0.15s: writers = 50/s", "at 0.25s for 0.7s: writers = 0")
    yield from ("at 0.3s: snapshot n1", f"at {_time(rng, 0.35, 0.45)}: disconnect {node}")
    yield from ("at 1.5s for 0.6s: disk-delay all = 300ms", "at 1.5s for 0.1s: writers = 50/s")
    yield from (f"at {_time(rng, 1.55, 2)} for 10ms: power-cut {each}" for each in nodes)


def _late_messages(rng: random.Random, nodes: list[str]) -> Iterator[str]:
    """Messages arrive again after later ones, and after the leadership has moved away and back."""
    yield "at 0.1s for 0.4s: writers = 50/s"
    yield f"at {_time(rng, 0.1, 0.3)} for 0.2s: drop AppendEntriesResponse"
    if rng.random() < 0.5:
        yield from ("stress = erratic-disks", f"at {_time(rng, 0.1, 0.5)}: snapshot all")
    yield f"at 0.55s: transfer {rng.choice(nodes[1:])}"
    if rng.random() < 0.3:  # TimeoutNow reaches a node that can no longer take over
        action = rng.choice(("timeout followers", "timeout followers", "demote follower"))
        yield f"when leader sends TimeoutNow: {action}"
    yield f"at {_time(rng, 0.6, 0.9)}: transfer n1"
    yield f"after 0.6s when n1 becomes leader for {_time(rng, 0.3, 1)}: drop AppendEntriesResponse"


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
