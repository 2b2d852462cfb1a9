"""Templates for addresses of this machine, such as ``{{ GetPrivateIP }}``, in the language of go-sockaddr.

Each action is one pipeline. Its first function returns addresses, the next ones filter or sort them, and the last one
converts them to text. Only the network interfaces of this machine are examined.
"""

import socket
from collections.abc import Callable, Sequence
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface, ip_network
from itertools import groupby
from pathlib import Path
from typing import Any, Final, NamedTuple

from ...common.formats.gotemplate import SyntaxProblem, TemplateSyntaxError, nodes, parse
from ...common.formats.regex import Regex
from ...framework.formats.old_template_syntax import translate

_ROUTES: Final = Path("/proc/net/route")


class InterfaceAddress(NamedTuple):
    """An address of an interface. ``default``: whether the interface has the default route."""

    name: str
    ip: IPv4Interface | IPv6Interface
    flags: frozenset[str]
    default: bool = False


type InterfaceAddresses = Sequence[InterfaceAddress]


def render(text: str, places: InterfaceAddresses | None = None) -> str:
    """Replace each action in ``text`` with its address. Raises ValueError.

    An action that finds no address is left as it is. ``places`` defaults to the addresses of this machine.
    """
    if (corrected := translate(text, is_address=True)) != text:
        raise ValueError(f"go-sockaddr reads this template differently than earlier releases did: write {corrected}")
    body = _parse(text)
    addresses = _interfaces() if places is None else places
    rendered = ""
    for node in body:
        if isinstance(node, nodes.Text):
            rendered += node.text
            continue
        value = _evaluate(node, addresses)
        if not isinstance(value, str):
            raise ValueError(
                f"the go-sockaddr template {node.source} does not produce a string: "
                'add `| attr "address"` to the end of its pipeline'
            )
        if " " in value:
            raise ValueError(f"{node.source} produces several addresses ({value}): select one of them")
        if ":" in value and not rendered.endswith("["):
            value = f"[{value}]"  # an IPv6 address needs brackets before a port and in a URL
        rendered += value or node.source
    return rendered


def _interfaces() -> list[InterfaceAddress]:
    """Return the addresses of this machine's interfaces, in the order of their indexes."""
    import psutil  # few configurations have templates

    order = {name: number for number, name in socket.if_nameindex()}
    states, default = psutil.net_if_stats(), _default_interface()
    return [
        InterfaceAddress(
            name,
            ip_interface(f"{address.address.partition('%')[0]}/{_prefix_length(address.netmask)}".rstrip("/")),
            frozenset(states[name].flags.split(",")),
            name == default,
        )
        for name, addresses in sorted(psutil.net_if_addrs().items(), key=lambda item: order.get(item[0], 0))
        for address in addresses
        if address.family in (socket.AF_INET, socket.AF_INET6) and name in states
    ]


def _prefix_length(netmask: str | None) -> str:
    """Return the prefix length of a netmask as text, or "" if there is none."""
    return str(int(ip_address(netmask)).bit_count()) if netmask else ""


def _default_interface() -> str:
    """Return the interface of the default IPv4 route on Linux, or an empty string."""
    try:
        rows = [line.split() for line in _ROUTES.read_text().splitlines()[1:]]
    except OSError:
        return ""
    return min(((int(row[6]), row[0]) for row in rows if row[1] == row[7] == "00000000"), default=(0, ""))[1]


# Evaluation


def _parse(text: str) -> list[nodes.Text | nodes.Action]:
    """Parse a template that consists only of text and pipelines. Raises ValueError."""
    try:
        tree = parse(text)
    except TemplateSyntaxError as error:
        if error.problem is SyntaxProblem.UNCLOSED_ACTION:
            raise ValueError("unterminated template: }} is missing") from None
        is_after_pipe = error.problem is SyntaxProblem.MISSING_COMMAND_AFTER_PIPE
        if (is_after_pipe or error.problem is SyntaxProblem.MISSING_COMMAND) and not error.excerpt:
            raise _unknown_function("", is_first=not is_after_pipe) from None
        raise _not_a_pipeline(text) from None
    body = [node for node in tree.nodes if isinstance(node, nodes.Text | nodes.Action)]
    if tree.definitions or len(body) != len(tree.nodes):
        raise _not_a_pipeline(text)
    return body


def _evaluate(action: nodes.Action, places: InterfaceAddresses, interface_name: str = "") -> InterfaceAddresses | str:
    """Return the addresses or the text that a pipeline produces. Raises ValueError.

    ``interface_name`` replaces NAME in the arguments.
    """
    if action.pipeline.variables:
        raise _not_a_pipeline(action.source)
    value: InterfaceAddresses | str = places
    for position, command in enumerate(action.pipeline.commands):
        name, *arguments = (_operand_text(operand, action) for operand in command)
        functions = _STEPS if position else _SOURCES
        if name not in functions:
            raise _unknown_function(name, is_first=not position)
        parameter_count, function = functions[name]
        if len(arguments) != parameter_count:
            raise ValueError(f"{name} takes {parameter_count} arguments")
        if isinstance(value, str):
            raise ValueError(f"{name} must be applied to a list of addresses, but its input is a string")
        value = function(value, *(argument.replace("NAME", interface_name) for argument in arguments))
    return value


def _operand_text(operand: nodes.Expression, action: nodes.Action) -> str:
    """Return an operand as a string. Quotes are optional, as in ``GetInterfaceIP eth0``."""
    match operand:
        case nodes.Literal(value=str(text)) | nodes.Literal(source=text) | nodes.Function(name=text):
            return text
    raise _not_a_pipeline(action.source)


def _not_a_pipeline(source: str) -> ValueError:
    return ValueError(f"{source.strip()[:128]!r} is not a pipeline of functions")


def _unknown_function(name: str, *, is_first: bool) -> ValueError:
    """Build the error for an unknown template function, listing the valid ones. ``is_first`` means that it starts the
    pipeline.
    """
    known_names = ", ".join(_SOURCES if is_first else _STEPS)
    return ValueError(
        f"{name[:64]!r} is not a function that can {'start' if is_first else 'continue'} a pipeline: use {known_names}"
    )


def _shorthand(pipeline: str) -> Callable[..., InterfaceAddresses | str]:
    """Define a function in terms of other functions. Its optional argument replaces NAME in ``pipeline``."""

    def evaluate(places: InterfaceAddresses, interface_name: str = "") -> InterfaceAddresses | str:
        (action,) = _parse(f"{{{{ {pipeline} }}}}")
        assert isinstance(action, nodes.Action)
        return _evaluate(action, places, interface_name)

    return evaluate


_USABLE = 'GetAllInterfaces | include "flags" "forwardable"'
_FIRST = f'{_USABLE} | include "flags" "up" | sort "default,type,size"'
_SOURCES: Final[dict[str, tuple[int, Callable[..., InterfaceAddresses | str]]]] = {
    "GetPrivateIP": (0, _shorthand('GetPrivateInterfaces | attr "address"')),
    "GetPublicIP": (0, _shorthand('GetPublicInterfaces | attr "address"')),
    "GetInterfaceIP": (1, _shorthand(f'{_USABLE} | include "name" "^(NAME)$" | sort "type,size" | attr "address"')),
    "GetPrivateIPs": (0, _shorthand(f'{_USABLE} | include "rfc" "6890" | sort "type,size" | join "address" " "')),
    "GetPublicIPs": (0, _shorthand(f'{_USABLE} | exclude "rfc" "6890" | sort "type,size" | join "address" " "')),
    "GetInterfaceIPs": (
        1, _shorthand('GetAllInterfaces | include "name" "^(NAME)$" | sort "type,size" | join "address" " "'),
    ),
    "GetPrivateInterfaces": (0, _shorthand(f'{_FIRST} | include "rfc" "6890"')),
    "GetPublicInterfaces": (0, _shorthand(f'{_FIRST} | exclude "rfc" "6890"')),
    "GetDefaultInterfaces": (0, lambda places: [place for place in places if place.default]),
    "GetAllInterfaces": (0, lambda places: places),
}  # fmt: skip


# Filtering

_NOT_FORWARDABLE: Final = [ip_network(cidr) for cidr in (
    "0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "192.0.0.0/24", "192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24",
    "240.0.0.0/4", "::1", "::", "::ffff:0:0/96", "2001:db8::/32", "2001:10::/28", "fe80::/10",
)]  # fmt: skip
"""Networks that are not forwardable according to RFC 6890."""
_RFCS: Final[dict[str, Callable[[Any], bool]]] = {
    "1918": lambda ip: _in_networks(
        ip, [ip_network(cidr) for cidr in ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")]
    ),
    "4193": lambda ip: _in_networks(ip, [ip_network("fc00::/7")]),
    "6598": lambda ip: _in_networks(ip, [ip_network("100.64.0.0/10")]),
    "6890": lambda ip: not ip.is_global,
}
_ADDRESS_FLAGS: Final[dict[str, Callable[[Any], bool]]] = {
    "forwardable": lambda ip: not _in_networks(ip, _NOT_FORWARDABLE),
    "global unicast": lambda ip: not (ip.is_unspecified or ip.is_loopback or ip.is_multicast or ip.is_link_local),
    "link-local unicast": lambda ip: ip.is_link_local,
    "loopback": lambda ip: ip.is_loopback,
}
_INTERFACE_FLAGS: Final = {
    "up": "up", "broadcast": "broadcast", "loopback": "loopback", "point-to-point": "pointopoint",
    "multicast": "multicast",
}  # fmt: skip
"""The flags of interfaces, with their names in the operating system."""
_TYPES: Final = {"ip": (4, 6), "ipv4": (4,), "ipv6": (6,)}


def _in_networks(ip: Any, networks: Sequence[Any]) -> bool:
    return any(ip.version == network.version and ip in network for network in networks)


def _include(places: InterfaceAddresses, selector: str, pattern: str) -> InterfaceAddresses:
    """Implement ``include``: select the matching addresses. With several networks, those in the first network come
    first.
    """
    alternatives = pattern.split("|") if selector.lower() in ("network", "rfc", "rfcs") else [pattern]
    return [place for alternative in alternatives for place in places if _matches(place, selector, alternative)]


def _matches(place: InterfaceAddress, selector: str, pattern: str) -> bool:
    """Return whether an address matches ``pattern``, which may contain several values separated by |."""
    selector, alternatives = selector.lower(), pattern.lower().split("|")
    try:
        match selector:
            case "address":
                return Regex(pattern).matches(str(place.ip))
            case "name":
                return Regex(pattern).matches(place.name)
            case "network":
                return _in_networks(
                    place.ip.ip, [ip_network(alternative, strict=False) for alternative in alternatives]
                )
            case "rfc" | "rfcs":
                return any(_RFCS[alternative](place.ip.ip) for alternative in alternatives)
            case "size":
                return place.ip.network.prefixlen == int(pattern)
            case "type":
                return any(place.ip.version in _TYPES[alternative] for alternative in alternatives)
            case "flag" | "flags":
                return _has_flags(place, alternatives)
    except KeyError, ValueError:
        raise ValueError(f"{pattern[:64]!r} is not a valid value for the selector {selector}") from None
    raise ValueError(f"unknown selector {selector[:64]!r}")


def _has_flags(place: InterfaceAddress, flags: Sequence[str]) -> bool:
    """Return whether the interface has all given interface flags, or the address has one of the given address flags.

    As in go-sockaddr, ``up|forwardable`` also matches addresses that are not forwardable.
    """
    if unknown := [flag for flag in flags if flag not in _INTERFACE_FLAGS and flag not in _ADDRESS_FLAGS]:
        raise ValueError(unknown[0])
    interface_flags = {_INTERFACE_FLAGS[flag] for flag in flags if flag in _INTERFACE_FLAGS}
    return (bool(interface_flags) and interface_flags <= place.flags) or any(
        _ADDRESS_FLAGS[flag](place.ip.ip) for flag in flags if flag in _ADDRESS_FLAGS
    )


_SORT_KEYS: Final[dict[str, Callable[[InterfaceAddress], Any]]] = {
    "address": lambda place: int(place.ip),
    "default": lambda place: not place.default,
    "name": lambda place: place.name,
    "private": lambda place: place.ip.is_global,
    "size": lambda place: place.ip.network.prefixlen,
    "type": lambda place: place.ip.version,
}


def _sorted(places: InterfaceAddresses, orders: str) -> InterfaceAddresses:
    """Sort by several criteria, the most important first. A minus reverses the order."""
    for order in reversed(orders.lower().split(",")):
        name = order.strip().lstrip("+-")
        if name not in _SORT_KEYS:
            raise ValueError(f"unknown sort key {name[:64]!r}: use {', '.join(_SORT_KEYS)}")
        places = sorted(places, key=_SORT_KEYS[name], reverse=order.strip().startswith("-"))
        if name in ("address", "size"):  # IPv4 and IPv6 addresses are not comparable by these
            places = sorted(places, key=_SORT_KEYS["type"])
    return places


_ATTRIBUTES: Final[dict[str, Callable[[InterfaceAddress], str]]] = {
    "address": lambda place: str(place.ip.ip),
    "name": lambda place: place.name,
    "type": lambda place: f"IPv{place.ip.version}",
    "flags": lambda place: "|".join(name for name, flag in _INTERFACE_FLAGS.items() if flag in place.flags),
    "network": lambda place: str(place.ip.network.network_address),
    "netmask": lambda place: str(place.ip.netmask),
    "mask_bits": lambda place: str(place.ip.network.prefixlen),
}


def _attribute_values(places: InterfaceAddresses, attribute: str) -> list[str]:
    """Return an attribute of each address as text. Raises ValueError for an unknown attribute."""
    if attribute.lower() not in _ATTRIBUTES:
        raise ValueError(f"unknown address attribute {attribute[:64]!r}: use {', '.join(_ATTRIBUTES)}")
    return [_ATTRIBUTES[attribute.lower()](place) for place in places]


def _parse_int(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ValueError(f"{text[:64]!r} is not a number") from None


_STEPS: Final[dict[str, tuple[int, Callable[..., InterfaceAddresses | str]]]] = {
    "include": (2, _include),
    "exclude": (2, lambda places, by, wanted: [place for place in places if not _matches(place, by, wanted)]),
    "sort": (1, _sorted),
    "unique": (
        1,
        lambda places, what: [next(same) for _, same in groupby(places, lambda each: _attribute_values([each], what))],
    ),
    "limit": (1, lambda places, count: places[: _parse_int(count)]),
    "offset": (1, lambda places, count: places[_parse_int(count) :]),
    "attr": (1, lambda places, what: "".join(_attribute_values(places[:1], what))),
    "join": (2, lambda places, what, between: between.join(_attribute_values(places, what))),
}
