"""Describes a run as text for a terminal."""

import re
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from math import inf
from operator import attrgetter, itemgetter

from ..units import duration, enumeration
from .campaigns import campaigns
from .client_history import has_harmed_clients
from .experiment import Expectation
from .history import MIN_STALL_SECONDS, node_events
from .leaderless import describe_timeouts, describe_vacancies
from .measures import MEASURES, SECONDS
from .progress import describe_traffic
from .run import NodeState, Run
from .variants import VARIANTS
from .waits import describe_lags, describe_waits

NO_VIOLATION_NOTE = "The safety checks found no violation."
_POSITION = re.compile(r"\b(?:entry|term) \d+")
_WARM_UP_NOTE = 'The first leader was lost during the warm-up. To see why, start the faults with "at 0s:".'
_CLOCK_NOTE = "The durations in a node's reasons are measured by its own clock, and all other times by the lab's."
_STALL_FACTOR = 10  # how many times longer than the p99 a wait must be to count as a stall


def format_measure(name: str, value: float) -> str:
    """Format the value of the measure ``name`` in its unit. A latency without a successful request is "never"."""
    if value == inf:
        return "never"
    return duration(value) if MEASURES[name].unit is SECONDS else f"{value:,.0f}"


def _format_result(run: Run, name: str) -> str:
    return format_measure(name, MEASURES[name].evaluate(run))


def applicable_measures(run: Run) -> list[str]:
    """Return the names of the measures that apply to this run."""
    clients = run.experiment.clients
    names = [name for name, measure in MEASURES.items() if not measure.about or measure.about in clients]
    return [name for name in names if run.states or name != "leaderless"]  # complete servers record no states


def describe_run(run: Run) -> list[str]:
    """Return paragraphs with what went wrong, and then the run's events, measures, waits and lags."""
    experiment = run.experiment
    figures = [
        f"    {name:<10}{_format_result(run, name):>10}   {MEASURES[name].text}" for name in applicable_measures(run)
    ]
    events = [f"    {at:>8.2f} s  {description}" for at, description in sorted(_events(run), key=itemgetter(0))]
    verdict = [] if run.violations else [NO_VIOLATION_NOTE]
    parts = [[experiment.title], describe_failures(run), events, conclusions(run) + verdict, figures, [stall_note(run)]]
    parts += [describe_waits(run), describe_timeouts(run), describe_traffic(run), describe_lags(run)]
    return [text for lines in parts if (text := "\n".join(lines))]


def conclusions(run: Run) -> list[str]:
    """Return notes on the events, and a sentence for each period without a leader, unfired trigger and warning."""
    unfired = [f"Never triggered: {trigger}" for trigger in unfired_triggers(run)]
    leaders = [state.node for state in run.states if not state.at and state.role == "leader"]
    warm_up = [_WARM_UP_NOTE] if run.states and leaders != [run.experiment.nodes[0]] else []
    clocks = [_CLOCK_NOTE] if "clock-rate" in run.experiment.keywords else []
    warnings = [f"Warning: {violation}" for violation in run.progress_warnings]
    return [*warm_up, *clocks, *describe_vacancies(run), *_final_membership(run), *unfired, *warnings]


def _changes_membership(run: Run) -> bool:
    return bool(run.states) and not {"add", "remove", "promote", "demote", "lose-disk"}.isdisjoint(
        run.experiment.keywords
    )


def _final_membership(run: Run) -> Iterator[str]:
    """Name the voters at the end, which shows whether the requested changes have completed."""
    if _changes_membership(run):
        committed = (state for state in run.states if state.voters and state.configuration_index <= state.commit)
        if last := max(committed, key=attrgetter("configuration_index"), default=None):
            yield f"Voters in the last committed configuration: {enumeration(sorted(last.voters))}."


def unfired_triggers(run: Run) -> list[str]:
    """Return the text of each trigger whose event has not occurred."""
    fired = {firing.trigger for firing in run.firings}
    return [trigger.text for trigger in run.experiment.triggers if trigger not in fired]


def failures(run: Run) -> list[str]:
    """Describe each broken rule, each violated guarantee and each unmet expectation."""
    unmet = [
        f"{expectation.text}: not met, measured {_format_result(run, expectation.measure)}"
        for expectation in unmet_expectations(run)
    ]
    return [*map(str, run.violations), *unmet]


def describe_failures(run: Run) -> list[str]:
    """Return the first broken rule with its step, then the consequences, and the bug that the experiment has set."""
    lines = failures(run)
    if run.violations and (rule := run.violations[0].rule):
        lines[1:1] = (f"        {line}" for line in rule.step)
        if not has_harmed_clients(run):
            lines.append("No client noticed this: it affected nothing that was acknowledged to a writer or read.")
    if name := run.experiment.variant:
        lines.append(f"Variant {name}: {VARIANTS[name]}")
    return lines


def stall_note(run: Run) -> str:
    """Return a warning if closed-loop writers have hidden a stall from the percentiles, and otherwise ""."""
    wait, p99 = MEASURES["wait"].evaluate(run), MEASURES["p99"].evaluate(run)
    if all(period.rate for period in run.writing) or wait < max(MIN_STALL_SECONDS, _STALL_FACTOR * p99):
        return ""
    return (
        f"The p99 hides a stall of {duration(wait)}, because these writers send nothing while they wait.\n"
        "To include stalls, use an open-loop workload such as: writers = 100/s random"
    )


def unmet_expectations(run: Run) -> list[Expectation]:
    """Return the expectations that the run did not meet."""
    return [
        expectation
        for expectation in run.experiment.expectations
        if not expectation.is_met(MEASURES[expectation.measure].evaluate(run))
    ]


def _events(run: Run) -> Iterator[tuple[float, str]]:
    """Yield the time and description of each fault, campaign, vote, decision, snapshot and major change of a node."""
    for fault in run.faults:
        yield fault.since, fault.text
        if fault.since < fault.until < run.experiment.end:
            yield fault.until, f"end of {fault.text}"
    yield from _network_delays(run)
    # Every follower notices a crash, so only the summary of the period mentions it.
    explanations = [(decision.at, decision.text) for decision in run.decisions if decision.rule != "disconnect"]
    changes_membership = _changes_membership(run)
    wins = {turn.term: turn for turn in run.leader_changes if turn.node == turn.leader}
    for campaign in campaigns(run):
        description = f"{campaign} ({campaign.describe_quorum()})" if changes_membership else str(campaign)
        if campaign.request == "RequestVote":
            yield campaign.at, description
        elif campaign.has_failed:
            if (win := wins.get(campaign.term - 1)) and win.node == campaign.node and win.at > campaign.at:
                description += f". Meanwhile, it still counts the votes of term {win.term}"
            explanations.append((campaign.at, description))
    yield from _without_repetitions(run, explanations)
    won_at = {term: turn.at for term, turn in wins.items()}
    non_voters = {(state.node, state.term): state.role for state in _votes(run) if state.node not in state.voters}
    reported = set()  # deduplicates snapshot chunks
    for message in run.messages:
        if message.kind == "vote":
            description = f"{message.source} votes for {message.target}"
            if message.sent > won_at.get(message.term, inf) + MIN_STALL_SECONDS:
                description += f" in term {message.term}, whose election is already decided"
            if role := non_voters.get((message.source, message.term)):
                description += f", although it is a {role} in its own configuration"
        elif message.kind == "state":
            description = f"{message.source} sends a snapshot to {message.target}"
        else:
            continue
        if message.sent > 0 and (description, message.term, message.last) not in reported:
            reported.add((description, message.term, message.last))
            yield message.sent, description
    yield from ((event.at, event.text) for event in node_events(run) if event.is_major)


def _votes(run: Run) -> Iterator[NodeState]:
    """Yield the state of each node immediately after it has granted a vote."""
    return (state for state in run.states if state.cause == "RequestVote" and state.voted_for == state.peer)


def _network_delays(run: Run) -> Iterator[tuple[float, str]]:
    """Yield the moments at which a link works again, if that is noticeably later than the end of its fault."""
    repairs = [fault.until for fault in run.faults] + [state.at for state in run.states if state.cause == "start"]
    for at, node, peer in run.connections:
        if not any(abs(at - repair) < MIN_STALL_SECONDS for repair in repairs):
            yield at, f"{node} and {peer} reconnect"
    for fault in run.faults:
        if fault.text.startswith("partition"):
            first, last = (bisect_right(run.messages, at, key=attrgetter("sent")) for at in (fault.since, fault.until))
            held = (message for message in run.messages[first:last] if (message.source, message.target) in fault.links)
            at = max((message.received for message in held), default=0.0)
            if fault.until + MIN_STALL_SECONDS < at < run.experiment.end:
                yield at, "TCP has retransmitted the last messages that the partition had blocked"


def _without_repetitions(run: Run, events: Sequence[tuple[float, str]]) -> Iterator[tuple[float, str]]:
    """Merge events that differ only in terms and indexes, unless a fault or a new leader comes between them."""
    boundaries = [at for fault in run.faults if fault.since < fault.until for at in (fault.since, fault.until)]
    boundaries += [turn.at for turn in run.leader_changes if turn.node == turn.leader]
    boundaries.sort()
    groups: dict[tuple[int, str], list[tuple[float, str]]] = {}
    for at, text in sorted(events, key=itemgetter(0)):
        groups.setdefault((bisect_right(boundaries, at), _POSITION.sub("", text)), []).append((at, text))
    for (at, text), *repetitions in groups.values():
        until = f" until {repetitions[-1][0]:.2f} s" if repetitions and repetitions[-1][0] > at + 0.01 else ""
        yield at, f"{text} (first of {len(repetitions) + 1} times{until})" if repetitions else text
