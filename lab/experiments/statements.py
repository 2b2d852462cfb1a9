"""The statements of an experiment, one at a time."""

from __future__ import annotations

import re
from collections.abc import Iterable
from difflib import get_close_matches

from ...cli import durations
from .experiment import Clients, Group, Statement

MOST_NODES = 9
_MOST_CLIENTS = 1000
_LARGEST = 512 << 10  # bytes of a write
_FARTHEST = 1.0  # seconds of a round trip
_SLOWEST = 60.0  # seconds of a sync
_LOSSY = 0.2

EXAMPLES = {
    "rtt": "rtt = 2ms, or rtt n3 | others = 40ms",
    "jitter": "jitter = 0.5ms",
    "loss": "loss = 1%, or loss n1 -> n2 = 30%",
    "disk-delay": "disk-delay = 5ms, or disk-delay n3 = 50ms",
    "size": "size = 4KB",
    "writers": "writers = 8 every 20ms, 1 of 256KB every 1s",
    "readers": "readers = 4 on followers every 10ms",
    "partition": "partition leader | others, or partition n1 -> n2 n3",
    "pause": "pause leader",
    "kill": "kill n4 n5",
    "resume": "resume n1",
    "restart": "restart n4 n5",
    "heal": "heal",
}
"""Each statement with its first word, as the messages show it."""
_FAULTS = ("partition", "pause", "kill", "resume", "restart", "heal")
_OF_LINKS = ("rtt", "jitter", "loss", "partition")
_OF_NODES = ("disk-delay", "pause", "kill", "resume", "restart")
_ROLES = ("leader", "follower", "followers", "all")
_NAME = re.compile(r"[A-Za-z][\w.-]{0,31}", re.ASCII)
_SIZE = re.compile(r"(\d{1,9})\s*([KM]?)i?B?", re.I)
_CLIENTS = re.compile(
    r"(?P<count>\d{1,9})(?:\s+of\s+(?P<size>\S+))?(?:\s+on\s+(?P<on>.+?))?(?:\s+every\s+(?P<pause>\S+))?", re.I
)


class Mistake(ValueError):
    """What is wrong with a statement."""


def statement(text: str, nodes: Group) -> Statement:
    """``nodes``: the names of all. Raises Mistake."""
    left, equals, value = (part.strip() for part in text.partition("="))
    first, _, where = left.partition(" ")
    about = first.lower()
    if about not in EXAMPLES:
        raise Mistake(f"there is no statement {first!r}{near(about, (*EXAMPLES, 'nodes', 'title', 'expect', 'at'))}")
    if (about in _FAULTS) == bool(equals and value):
        raise Mistake(f"{about} {'has no' if equals and value else 'needs a'} value. Write {EXAMPLES[about]}")
    groups: tuple[Group, ...] = ()
    one_way = False
    if about in _OF_LINKS:
        groups, one_way = _links(where, nodes)
        if one_way and about == "rtt":
            raise Mistake("a round trip goes both ways: write | instead of ->")
    elif about in _OF_NODES:
        groups = (_nodes(where, nodes),) if where else ()
    elif where:
        raise Mistake(f"{about} is for the whole cluster, not for {where}")
    if about in _FAULTS and about != "heal" and not groups:
        raise Mistake(f"{about} what? Write {EXAMPLES[about]}")
    if about in ("writers", "readers"):
        return Statement(about, text, clients=_clients(about, value, nodes))
    return Statement(about, text, groups, one_way, _value(about, value, everywhere=not groups))


def _value(about: str, text: str, *, everywhere: bool) -> float:
    match about:
        case "rtt" | "jitter":
            return duration(text, _FARTHEST)
        case "disk-delay":
            return duration(text, _SLOWEST)
        case "loss":
            return _loss(text, everywhere=everywhere)
        case "size":
            return size(text)
    return 0.0


def duration(text: str, longest: float = 3600.0) -> float:
    """Seconds. Raises Mistake."""
    try:
        found = durations.parse(text) / durations.SECOND
    except ValueError:
        raise Mistake(f"{text!r} is not a time. Write 20ms, 1.5s or 2m") from None
    if not 0 <= found <= longest:
        raise Mistake(f"{text} is not between 0s and {longest:g}s")
    return found


def size(text: str) -> int:
    """Bytes. Raises Mistake."""
    found = _SIZE.fullmatch(text)
    if not found:
        raise Mistake(f"{text!r} is not a size. Write 256, 4KB or 512KB")
    number = int(found[1]) << {"": 0, "K": 10, "M": 20}[found[2].upper()]
    if not 1 <= number <= _LARGEST:
        raise Mistake(f"{text} is not between 1 byte and {_LARGEST >> 10}KB")
    return number


def _loss(text: str, *, everywhere: bool) -> float:
    try:
        found = float(text.removesuffix("%")) / 100
    except ValueError:
        found = -1.0
    if not 0 <= found < 1:  # also if it is nan
        raise Mistake(f"{text!r} is not a percentage below 100%. Write 1%; if nothing is to arrive, use partition")
    if everywhere and found > _LOSSY:
        raise Mistake(f"{text} is more than {_LOSSY:.0%} on all links: with that, no cluster works")
    return found


def name_nodes(text: str) -> Group:
    """``3``, or names. Raises Mistake."""
    names = tuple(text.split())
    if len(names) == 1 and names[0].isdecimal():
        names = tuple(f"n{n}" for n in range(1, min(int(names[0][:9]), MOST_NODES + 1) + 1))
    if not 1 <= len(names) <= MOST_NODES:
        raise Mistake(f"there can be 1 to {MOST_NODES} nodes")
    for name in names:
        if not _NAME.fullmatch(name) or name.lower() in (*_ROLES, "others"):
            raise Mistake(
                f"{name!r} cannot be the name of a node: it needs a letter and then letters, digits, - . or _"
            )
    if len(set(names)) < len(names):
        raise Mistake("two nodes have the same name")
    return names


def _nodes(text: str, nodes: Group, *, others: bool = False) -> Group:
    found = []
    for word in text.replace(",", " ").split():
        if word.lower() in (*_ROLES, *(("others",) if others else ())):
            found.append(word.lower())
        elif word in nodes:
            found.append(word)
        elif word.lower() == "others":
            raise Mistake("others are the other nodes of a link. Write followers, or their names")
        else:
            raise Mistake(f"there is no node {word!r}. There are {', '.join(nodes)}, and the words {', '.join(_ROLES)}")
    return tuple(found)


def _links(text: str, nodes: Group) -> tuple[tuple[Group, ...], bool]:
    """The groups between which they are, and whether only those from the first to the second are meant."""
    if not text:
        return (), False
    text = text.replace("→", "->")
    one_way = "->" in text
    if one_way and ("|" in text or text.count("->") > 1):
        raise Mistake("-> leads from one group of nodes to one other, and cannot be mixed with |")
    groups = [_nodes(part, nodes, others=True) for part in text.split("->" if one_way else "|")]
    if not all(groups):
        raise Mistake(f"there are no nodes on one side of {'->' if one_way else '|'}")
    if len(groups) == 1:
        if len(groups[0]) > 1:
            names = " ".join(groups[0])
            raise Mistake(f"which links? Write {' | '.join(groups[0])} for those between them, or {names} | others")
        groups.append(("others",))
    named = [name for group in groups for name in group]
    if twice := {name for name in named if named.count(name) > 1}:
        raise Mistake(f"{', '.join(sorted(twice))} cannot be on both sides")
    return tuple(groups), one_way


def _clients(about: str, text: str, nodes: Group) -> tuple[Clients, ...]:
    found = []
    for part in text.split(","):
        given = _CLIENTS.fullmatch(part.strip())
        if not given:
            raise Mistake(f"{part.strip()!r} does not say what {about} do. Write {EXAMPLES[about]}")
        if about == "writers" and given["on"]:
            raise Mistake("all writes go to the leader: leave out 'on'")
        if about == "readers" and given["size"]:
            raise Mistake("readers read what the writers write: leave out 'of'")
        found.append(
            Clients(
                int(given["count"]),
                size(given["size"]) if given["size"] else 0,
                duration(given["pause"]) if given["pause"] else 0.0,
                _nodes(given["on"], nodes) if given["on"] else ("leader",),
            )
        )
    if sum(each.count for each in found) > _MOST_CLIENTS:
        raise Mistake(f"there can be {_MOST_CLIENTS} {about} at most")
    return tuple(found)


def near(word: str, words: Iterable[str]) -> str:
    """The end of a message that says that ``word`` is none of ``words``."""
    known = sorted(words)
    close = get_close_matches(word, known, 1)
    return f": did you mean {close[0]}?" if close else f". There are {', '.join(known)}"
