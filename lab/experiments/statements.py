"""Parses the individual statements of an experiment."""

import re
from collections.abc import Iterable
from difflib import get_close_matches
from itertools import takewhile

from ...common import durations
from .experiment import TRIGGERING_NODE, Clients, Group, Statement
from .message_summary import MESSAGE_TYPES
from .vocabulary import ACTIONS, CONDITIONS, DECLARATIONS, LINK_ACTIONS, SWITCHES

MAX_NODES = 9
_MAX_CLIENTS = 1000
MAX_WRITES_PER_SECOND = 5000
_MAX_WRITE_BYTES = 512 << 10
_MAX_RTT_SECONDS = 1.0
_MAX_DISK_DELAY_SECONDS = 60.0
_MAX_GLOBAL_LOSS = 0.2
_MIN_BYTES_PER_SECOND = 1000
_MIN_CLOCK_RATE, _MAX_CLOCK_RATE = 0.01, 10

EXAMPLES = {name: ", or ".join(keyword.examples) for name, keyword in (CONDITIONS | ACTIONS).items()}
"""An example for each keyword, for error messages."""
_FAULTS = ("partition", "drop", "pause", "kill", "power-cut", "resume", "restart", "heal", *ACTIONS)
LINK_KEYWORDS = ("rtt", "jitter", "loss", "bandwidth", "partition", "drop", *LINK_ACTIONS)
_NODE_KEYWORDS = ("disk-delay", "clock-rate", "pause", "kill", "power-cut", "resume", "restart", *ACTIONS)
_ROLES = ("leader", "follower", "followers", "all")
_NAME = re.compile(r"[A-Za-z][\w.-]{0,31}", re.ASCII)
_SIZE = re.compile(r"(\d{1,9})\s*([KM]?)i?B?", re.I)
_BANDWIDTH = re.compile(r"(\d{1,9}(?:\.\d+)?)\s*([kKMG]?)(i?B/s|bit/s|bps)")
_CLIENTS = re.compile(
    r"(?P<count>\d{1,9})(?:\s+of\s+(?P<size>\S+))?(?:\s+on\s+(?P<on>.+?))?(?:\s+every\s+(?P<pause>\S+))?", re.I
)
_OPEN_LOOP = re.compile(r"(?P<rate>\d{1,9})\s*/\s*s(?P<random>\s+random)?(?:\s+of\s+(?P<size>\S+))?", re.I)


class StatementError(ValueError):
    """An error in one statement."""


def parse_statement(text: str, nodes: Group) -> Statement:
    """Parse one statement. ``nodes`` are the names of all nodes. Raises StatementError."""
    left, equals, value = (part.strip() for part in text.partition("="))
    first, _, target = left.partition(" ")
    keyword = first.lower()
    if keyword not in EXAMPLES:
        keywords = (*EXAMPLES, *SWITCHES, *(DECLARATIONS.keys() - {keyword}), "at", "when")
        if keyword in SWITCHES:
            raise StatementError(f"{keyword} applies to the whole run of all nodes. Example: {keyword} = off")
        raise StatementError(f"unknown statement {first!r}{suggestion(keyword, keywords)}")
    if (keyword in _FAULTS) == bool(equals and value):
        raise StatementError(
            f"{keyword} {'takes no' if equals and value else 'needs a'} value. Example: {EXAMPLES[keyword]}"
        )
    groups: tuple[Group, ...] = ()
    one_way = False
    message_types: tuple[str, ...] = ()
    if keyword == "drop":
        message_types, target = _parse_message_types(target)
    if keyword in LINK_KEYWORDS:
        groups, one_way = _parse_links(target, nodes)
        if one_way and keyword == "rtt":
            raise StatementError("rtt applies to both directions: use | instead of ->")
    elif keyword in _NODE_KEYWORDS:
        groups = (parse_group(target, nodes),) if target else ()
    elif target:
        raise StatementError(f"{keyword} applies to the whole cluster and cannot be set for {target}")
    if keyword in _FAULTS and keyword not in ("heal", "drop") and not groups:
        raise StatementError(f"{keyword} needs a target. Example: {EXAMPLES[keyword]}")
    if keyword == "transfer" and (len(groups[0]) != 1 or groups[0][0] in ("all", "followers")):
        raise StatementError(f"transfer needs a single node. Example: {EXAMPLES[keyword]}")
    if keyword in ("writers", "readers"):
        return Statement(keyword, text, clients=_parse_clients(keyword, value, nodes))
    number = _parse_value(keyword, value, all_links=not groups)
    return Statement(keyword, text, groups, one_way, number, message_types=message_types)


def _parse_message_types(text: str) -> tuple[tuple[str, ...], str]:
    """Parse the message types at the start of ``text``, and return them with the rest of the text."""
    known = {name.lower(): name for name in MESSAGE_TYPES}
    words = text.replace(",", " ").split()
    if not words:
        raise StatementError(f"drop needs a message type. Example: {EXAMPLES['drop']}")
    message_types = tuple(known[word.lower()] for word in takewhile(lambda word: word.lower() in known, words))
    if not message_types:
        raise StatementError(f"unknown message type {words[0]!r}{suggestion(words[0], MESSAGE_TYPES)}")
    return message_types, " ".join(words[len(message_types) :])


def _parse_value(keyword: str, text: str, *, all_links: bool) -> float:
    """Parse the value after the ``=`` of a statement. ``all_links`` means that the statement names no nodes."""
    match keyword:
        case "rtt" | "jitter":
            return parse_seconds(text, _MAX_RTT_SECONDS)
        case "disk-delay":
            return parse_seconds(text, _MAX_DISK_DELAY_SECONDS)
        case "loss":
            return _parse_loss(text, all_links=all_links)
        case "bandwidth":
            return _parse_bandwidth(text)
        case "clock-rate":
            return _parse_clock_rate(text)
        case "size":
            return parse_size(text)
    return 0.0


def parse_seconds(text: str, longest: float = 3600.0) -> float:
    """Parse a duration of at most ``longest`` seconds, and return it in seconds. Raises StatementError."""
    try:
        seconds = durations.parse_nanoseconds(text) / durations.SECOND
    except ValueError:
        raise StatementError(f"{text!r} is not a duration. Examples: 20ms, 1.5s, 2m") from None
    if not 0 <= seconds <= longest:
        raise StatementError(f"{text} is not between 0s and {longest:g}s")
    return seconds


def parse_size(text: str) -> int:
    """Parse a size and return it in bytes. Raises StatementError."""
    match = _SIZE.fullmatch(text)
    if not match:
        raise StatementError(f"{text!r} is not a size. Examples: 256, 4KB, 512KB")
    number = int(match[1]) << {"": 0, "K": 10, "M": 20}[match[2].upper()]
    if not 1 <= number <= _MAX_WRITE_BYTES:
        raise StatementError(f"{text} is not between 1 byte and {_MAX_WRITE_BYTES >> 10}KB")
    return number


def _parse_bandwidth(text: str) -> float:
    """Return bytes per second. As in a size, a KB is 1024 bytes, whereas a kbit is 1000 bits."""
    if match := _BANDWIDTH.fullmatch(text):
        power = ("", "K", "M", "G").index(match[2].upper())
        bandwidth: float = float(match[1]) * (1024**power if "B" in match[3] else 1000**power / 8)
        if bandwidth >= _MIN_BYTES_PER_SECOND:
            return bandwidth
    raise StatementError(f"{text!r} is not a bandwidth of at least 1KB/s. Examples: 500KB/s, 100Mbit/s")


def _parse_clock_rate(text: str) -> float:
    if not re.fullmatch(r"\d+(\.\d+)?", text) or not _MIN_CLOCK_RATE <= float(text) <= _MAX_CLOCK_RATE:
        raise StatementError(
            f"{text!r} is not a factor from {_MIN_CLOCK_RATE} to {_MAX_CLOCK_RATE}. Example: {EXAMPLES['clock-rate']}"
        )
    return float(text)


def _parse_loss(text: str, *, all_links: bool) -> float:
    """Parse a packet loss percentage and return it as a fraction."""
    try:
        fraction = float(text.removesuffix("%")) / 100
    except ValueError:
        fraction = -1.0
    if not 0 <= fraction < 1:  # also if it is nan
        raise StatementError(f"{text!r} is not a percentage below 100%, such as 1%. To drop all packets, use partition")
    if all_links and fraction > _MAX_GLOBAL_LOSS:
        raise StatementError(
            f"{text} exceeds the limit of {_MAX_GLOBAL_LOSS:.0%} for loss on all links, above which no cluster works"
        )
    return fraction


def parse_node_names(text: str) -> Group:
    """Parse a node count or a list of node names, and return the names. Raises StatementError."""
    names = tuple(text.split())
    if len(names) == 1 and names[0].isdecimal():
        names = tuple(f"n{n}" for n in range(1, min(int(names[0][:9]), MAX_NODES + 1) + 1))
    if not 1 <= len(names) <= MAX_NODES:
        raise StatementError(f"the number of nodes must be from 1 to {MAX_NODES}")
    for name in names:
        if not _NAME.fullmatch(name) or name.lower() in (*_ROLES, "others"):
            raise StatementError(
                f'invalid node name {name!r}: use a letter followed by letters, digits, "-", "." or "_", '
                "and no role name"
            )
    if len(set(names)) < len(names):
        raise StatementError("two nodes have the same name")
    return names


def parse_group(text: str, nodes: Group, *, others: bool = False) -> Group:
    """Parse a group of node names and roles. ``others`` permits the role of that name."""
    names = []
    for word in text.replace(",", " ").split():
        if word.lower() in (*_ROLES, *(("others",) if others else ())):
            names.append(word.lower())
        elif word in nodes:
            names.append(word)
        elif word.lower() == "it" and TRIGGERING_NODE in nodes:
            names.append(TRIGGERING_NODE)
        elif word.lower() == "others":
            raise StatementError('"others" can only be used for one side of a link. Use "followers" or node names')
        else:
            choices = ", ".join(nodes).replace(TRIGGERING_NODE, "it")
            raise StatementError(f"unknown node {word!r}. Use a node name ({choices}) or a role ({', '.join(_ROLES)})")
    return tuple(names)


def _parse_links(text: str, nodes: Group) -> tuple[tuple[Group, ...], bool]:
    """Parse the groups on either side of ``|`` or ``->``, and return them with whether the links are one-way."""
    if not text:
        return (), False
    text = text.replace("→", "->")
    one_way = "->" in text
    if one_way and ("|" in text or text.count("->") > 1):
        raise StatementError("-> connects exactly two groups of nodes and cannot be mixed with |")
    groups = [parse_group(part, nodes, others=True) for part in text.split("->" if one_way else "|")]
    if not all(groups):
        raise StatementError(f"there are no nodes on one side of {'->' if one_way else '|'}")
    if len(groups) == 1:
        if len(groups[0]) > 1:
            names = " ".join(groups[0])
            raise StatementError(
                f"ambiguous links. Write {' | '.join(groups[0])} for the links between these nodes, or {names} | others"
            )
        groups.append(("others",))
    named = [name for group in groups for name in group]
    if twice := {name for name in named if named.count(name) > 1}:
        raise StatementError(f"{', '.join(sorted(twice))} cannot be on both sides")
    return tuple(groups), one_way


def _parse_clients(keyword: str, text: str, nodes: Group) -> tuple[Clients, ...]:
    """Parse the comma-separated client groups of a ``writers`` or ``readers`` statement."""
    groups = []
    for part in text.split(","):
        if match := _OPEN_LOOP.fullmatch(part.strip()):
            if keyword == "readers":
                raise StatementError(f"only writers can have a rate. Example: {EXAMPLES[keyword]}")
            if not int(match["rate"]):
                raise StatementError("a rate must be at least 1/s. To stop all writers, use writers = 0")
            size = parse_size(match["size"]) if match["size"] else 0
            groups.append(Clients(1, size, rate=int(match["rate"]), is_random=bool(match["random"])))
            continue
        match = _CLIENTS.fullmatch(part.strip())
        if not match:
            raise StatementError(f"invalid group of {keyword}: {part.strip()!r}. Example: {EXAMPLES[keyword]}")
        if keyword == "writers" and match["on"]:
            raise StatementError("writers do not support 'on', because all writes go to the leader")
        if keyword == "readers" and match["size"]:
            raise StatementError("readers do not support 'of', because they read the values that the writers write")
        groups.append(
            Clients(
                int(match["count"]),
                parse_size(match["size"]) if match["size"] else 0,
                parse_seconds(match["pause"]) if match["pause"] else 0.0,
                parse_group(match["on"], nodes) if match["on"] else ("leader",),
            )
        )
    if sum(group.count for group in groups) > _MAX_CLIENTS:
        raise StatementError(f"at most {_MAX_CLIENTS} {keyword} are allowed")
    if sum(group.rate for group in groups) > MAX_WRITES_PER_SECOND:
        raise StatementError(f"at most {MAX_WRITES_PER_SECOND} writes per second are allowed")
    return tuple(groups)


def suggestion(word: str, words: Iterable[str]) -> str:
    """Return an error message suffix that suggests the closest of ``words``, or else lists them all."""
    choices = sorted(words)
    matches = get_close_matches(word, choices, 1)
    return f": did you mean {matches[0]}?" if matches else f". Valid choices: {', '.join(choices)}"
