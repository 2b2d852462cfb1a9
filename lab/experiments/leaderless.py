"""Finds the periods in which a cluster had no leader, and says why each one lasted."""

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import NamedTuple

from ..units import duration, enumeration
from .campaigns import Campaign, campaigns
from .run import Run

_LOSSES = {"down": "was killed", "halted": "halted", "removed": "was removed"}


class Vacancy(NamedTuple):
    """A period without a leader. ``cause`` and ``outcome`` say how it began and ended, if it did end."""

    since: float
    until: float
    cause: str
    outcome: str = ""


def vacancies(run: Run) -> Iterator[Vacancy]:
    """Yield the periods in which the winner of the latest term was paused, or no longer in the leader role."""
    changes = [(state.at, state.node, state.role, state.term) for state in run.states]
    for fault in run.faults:
        keyword, _, node = fault.text.partition(" ")
        if keyword == "pause":
            changes += [(fault.since, node, "pause", 0), (fault.until, node, "resume", 0)]
    paused: list[str] = []  # a list, because the pauses of a node can overlap
    leader, leader_term, leads = "", 0, False
    vacancy = Vacancy(0.0, run.experiment.end, "the experiment started") if run.states else None
    for at, node, change, term in sorted(changes, key=itemgetter(0)):
        if at >= run.experiment.end:
            break
        if change == "pause":
            paused.append(node)
        elif change == "resume":
            paused.remove(node)
        elif change == "leader" and term >= leader_term:
            leader, leader_term, leads = node, term, True
        elif node == leader:
            leads = False
        has_leader = leads and leader not in paused
        if has_leader and vacancy:
            if at > vacancy.since:
                outcome = f"{leader} resumed" if change == "resume" else _victory(leader, term)
                yield vacancy._replace(until=at, outcome=outcome)
            vacancy = None
        elif not has_leader and not vacancy:
            cause = "was paused" if leads else _LOSSES.get(change, "stepped down")
            vacancy = Vacancy(at, run.experiment.end, f"{leader} {cause}")
    if vacancy:
        yield vacancy


def _victory(node: str, term: int) -> str:
    return f"{node} won term {term}"


def leaderless_seconds(run: Run) -> float:
    """Return the total time without a leader in the measured part of the run."""
    return sum((max(until - max(since, run.experiment.measured), 0.0) for since, until, *_ in vacancies(run)), 0.0)


def describe_vacancies(run: Run) -> list[str]:
    """Return a sentence for each period without a leader."""
    all_campaigns = campaigns(run)
    return [_describe(run, vacancy, all_campaigns) for vacancy in vacancies(run)]


def describe_timeouts(run: Run) -> list[str]:
    """Explain the length of the first election timeout in each period without a leader."""
    periods = ([each for each in run.timeouts if since <= each[0] < until] for since, until, *_ in vacancies(run))
    return [f"At {at:.2f} s, {text}." for at, text in map(min, filter(None, periods))]


def _describe(run: Run, vacancy: Vacancy, all_campaigns: Sequence[Campaign]) -> str:
    since, until, cause, outcome = vacancy
    attempts = [campaign for campaign in all_campaigns if since <= campaign.at < until]
    facts = [
        (decision.at, decision.node, decision.summary)
        for decision in run.decisions
        if since <= decision.at < until and decision.summary and not decision.peer
    ]
    if attempts:
        facts.append((attempts[0].at, attempts[0].node, f"campaigned after {duration(attempts[0].at - since)}"))
    # A campaign that started during the winning election has not prolonged the period.
    won = [each.at for each in attempts if each.request == "RequestVote" and outcome == _victory(each.node, each.term)]
    failed = [each for each in attempts if each.has_failed and each.at <= min(won, default=until)]
    facts += [(lost.at, lost.node, obstacle) for lost in failed for obstacle in lost.obstacles]
    nodes_by_fact: dict[str, set[str]] = {}
    for _, node, fact in sorted(facts, key=itemgetter(0)):
        nodes_by_fact.setdefault(fact, set()).add(node)
    clauses = [f"{enumeration(sorted(nodes))} {fact}" for fact, nodes in nodes_by_fact.items()]
    if outcome:
        clauses.append(f"then {outcome}" if clauses else outcome)
    elif not attempts:
        clauses.append("no node that could campaign reached its election timeout")
    period = f"from {since:.2f} s to {f'{until:.2f} s' if outcome else 'the end'} ({duration(until - since)})"
    return f"No leader {period}, after {cause}: {'; '.join(clauses)}."
