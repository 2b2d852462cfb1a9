"""Parses the text of policies, in HCL or JSON, into checked rules.

This follows Vault exactly, including its peculiarities: repeated attributes accumulate, ``policy`` adds to
``capabilities``, and ``deny`` ends the parsing of a list. If a peculiarity may allow more than the author intended, the
policy gets a warning.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from ....common.errors import InvalidRequest
from ....common.formats import hcl
from ....common.formats.hcl import Block, HclError, Item
from ....framework.wire import parse_duration, parse_moment, whole_seconds
from .control import Factor, parse_control_groups
from .templating import check_filter_path, check_template

CAPABILITIES: Final = frozenset(
    {"create", "read", "update", "patch", "delete", "list", "scan", "sudo", "deny", "recover", "subscribe"}
)
"""``recover`` belongs to an operation of Vault that does not exist here."""

_SHORTHAND: Final[dict[str, frozenset[str]]] = {
    "": frozenset(),
    "deny": frozenset({"deny"}),
    "read": frozenset({"read", "list"}),
    "write": frozenset({"create", "read", "update", "delete", "list"}),
    "sudo": frozenset({"create", "read", "update", "delete", "list", "sudo"}),
}

type Pattern = str | int | float | bool | list[Pattern] | dict[str, Pattern] | None
"""A parameter value in a rule."""

type Parameters = Mapping[str, tuple[Pattern, ...]]
"""The values for each parameter name in lower case. An empty list means any value."""


@dataclass(frozen=True, slots=True)
class Rule:
    """A ``path`` stanza. Times are in seconds. For wrapping TTLs and limits, 0 means none.

    ``event_types`` are the patterns of events to which a token may subscribe. ``mfa_methods`` is whether the stanza
    names any; they are not enforced.
    """

    path: str
    capabilities: frozenset[str]
    allowed: Parameters
    denied: Parameters
    required: tuple[str, ...]
    min_wrapping_ttl: float
    max_wrapping_ttl: float
    pagination_limit: int
    filter_path: str
    expiration: float | None
    line: int
    factors: tuple[Factor, ...] = ()
    control_ttl: float = 0.0
    event_types: tuple[str, ...] = ()
    mfa_methods: bool = False


@dataclass(frozen=True, slots=True)
class Policy:
    """A named list of rules. ``expiration`` is in seconds since the epoch (None: never). The two flags allow template
    values with ``/``, and with ``+`` and ``*`` that become wildcards."""

    name: str
    rules: tuple[Rule, ...]
    warnings: tuple[str, ...] = ()
    template_slashes: bool = True
    template_wildcards: bool = False
    expiration: float | None = None


_MAX_CACHED_POLICY_LENGTH = 4 << 10


def parse_policy(
    name: str,
    text: str,
    *,
    template_slashes: bool = True,
    template_wildcards: bool = False,
    expiration: float | None = None,
) -> Policy:
    """Parse the text of a policy. Raises ``InvalidRequest`` with the path and the line."""
    try:
        rules, warnings = (_parse_rules if len(text) > _MAX_CACHED_POLICY_LENGTH else _parse_rules_cached)(text)
    except HclError as error:
        raise InvalidRequest(f"failed to parse policy: {error}") from None
    return Policy(name, rules, warnings, template_slashes, template_wildcards, expiration)


def _parse_rules(text: str) -> tuple[tuple[Rule, ...], tuple[str, ...]]:
    """Parse a policy's text into rules and warnings. Raises HclError."""
    document = hcl.parse(text)
    json = hcl.is_json(text)
    rules: list[Rule] = []
    warnings: list[str] = []
    for item in document.items:
        if item.key not in ("path", "name"):
            raise HclError(f'invalid key "{item.key}"', item.line)
    for path, block, line in _stanzas(document, json):
        stanza = _StanzaParser(path, line, json, warnings)
        try:
            rules.append(stanza.parse_rule(block))
        except HclError as error:
            raise HclError(f'path "{path}": {error.message}', error.line) from None
    return tuple(rules), tuple(warnings)


_parse_rules_cached = lru_cache(32)(_parse_rules)
"""Cached, because every namespace starts with the same policies."""


def _stanzas(document: Block, json: bool) -> Iterable[tuple[str, Block, int]]:
    """Yield the path, block and line number of each ``path`` stanza."""
    if json:
        for (path,), block, line in document.blocks("path", 1):
            yield path, block, line
        return
    for item in document.all("path"):
        if not isinstance(item.value, Block) or len(item.labels) > 1:
            raise HclError('path must be a block with one label, such as path "secret/*" { }', item.line)
        yield item.labels[0] if item.labels else "path", item.value, item.line


class _StanzaParser:
    """Parses a stanza, and adds to ``warnings``."""

    def __init__(self, path: str, line: int, json: bool, warnings: list[str]) -> None:
        self.path = path.removeprefix("/")
        self.line = line
        self.json = json
        self.warnings = warnings

    def warn(self, text: str, line: int) -> None:
        self.warnings.append(f'path "{self.path}" on line {line}: {text}')

    def parse_rule(self, block: Block) -> Rule:
        """Convert the body of a ``path`` stanza to a rule. Warns about repeated keys, and raises HclError for unknown
        keys and invalid or conflicting values.
        """
        for item in block.items:
            if item.key not in _KEYS:
                raise HclError(f'invalid key "{item.key}"', item.line)
        keys = [item.key for item in block.items if not item.labels]
        for key in dict.fromkeys(keys):
            if (count := keys.count(key)) > 1 and key != "control_group":
                effect = "the values are combined" if key in _LIST_KEYS else "only the last value is used"
                self.warn(f"{key} is specified {count} times: {effect}. Vault 2 rejects this", self.line)
        self.check_path()
        low = block.last("min_wrapping_ttl", _parse_seconds, 0.0)
        high = block.last("max_wrapping_ttl", _parse_seconds, 0.0)
        if low and high and high < low:
            raise HclError("max_wrapping_ttl cannot be less than min_wrapping_ttl", self.line)
        capabilities = self.capabilities(block)
        factors, control_ttl = parse_control_groups(block, capabilities)
        rule = Rule(
            path=self.path,
            capabilities=capabilities,
            allowed=self.parameters(block, "allowed_parameters"),
            denied=self.parameters(block, "denied_parameters"),
            required=tuple(str(name) for name in self.list_values(block, "required_parameters", (str, int))),
            min_wrapping_ttl=max(low, 0.0),
            max_wrapping_ttl=max(high, 0.0),
            pagination_limit=max(block.last("pagination_limit", _parse_int, 0), 0),
            filter_path=block.last("list_scan_response_keys_filter_path", _parse_filter_path, ""),
            expiration=block.last("expiration", lambda value: parse_moment(_parse_string(value) or None), None),
            line=self.line,
            factors=factors,
            control_ttl=control_ttl,
            event_types=tuple(
                str(event_type) for event_type in self.list_values(block, "subscribe_event_types", (str,))
            ),
            mfa_methods=any(item.value for item in block.all("mfa_methods")),
        )
        if rule.filter_path and "list" not in rule.capabilities:
            raise HclError("list_scan_response_keys_filter_path requires the list capability", self.line)
        return rule

    def check_path(self) -> None:
        """Raise HclError if the path has ``+*`` or an invalid template, and warn about likely mistakes in it."""
        if "+*" in self.path:
            raise HclError("invalid use of wildcards ('+*' is forbidden)", self.line)
        try:
            check_template(self.path)
        except ValueError as error:
            raise HclError(str(error), self.line) from None
        if self.path.startswith("/"):
            self.warn("no request has a path with two leading slashes: this rule has no effect", self.line)
        if "*" in self.path[:-1]:
            self.warn("'*' is only a wildcard as the last character: here it is a literal character", self.line)
        if "+" in self.path and any("+" in part and part != "+" for part in self.path.split("/")):
            self.warn("'+' is only a wildcard as a whole segment: here it is a literal character", self.line)

    def list_values(self, block: Block, key: str, types: tuple[type, ...]) -> Iterable[object]:
        """Yield the values of all lists for ``key``, in order. Booleans in JSON lists are ignored."""
        for item in block.all(key):
            for value in _as_list(item):
                if isinstance(value, bool) and self.json:
                    continue
                if not isinstance(value, types) or isinstance(value, bool):
                    raise HclError(f"{key} must be a list of strings", item.line)
                yield value

    def capabilities(self, block: Block) -> frozenset[str]:
        """Parse the ``policy`` shorthand and the ``capabilities`` lists. ``deny`` overrides all others."""
        shorthand = block.last("policy", _parse_string, "")
        if shorthand not in _SHORTHAND:
            raise HclError(f'invalid policy "{shorthand}"', self.line)
        capabilities = set(_SHORTHAND[shorthand])
        if "deny" in capabilities:
            return frozenset({"deny"})
        for capability in self.list_values(block, "capabilities", (str, int)):
            if capability == "deny":
                return frozenset({"deny"})
            if capability not in CAPABILITIES:
                raise HclError(f'invalid capability "{capability}"', self.line)
            capabilities.add(str(capability))
        return frozenset(capabilities)

    def parameters(self, block: Block, key: str) -> Parameters:
        """Parse ``allowed_parameters`` or ``denied_parameters`` into patterns by lowercase parameter name."""
        parameters: dict[str, tuple[Pattern, ...]] = {}
        for item in block.all(key):
            if not isinstance(item.value, Block) or item.labels:
                raise HclError(f"{key} must be a map from parameter names to lists of values", item.line)
            for entry in item.value.items:
                values = self.patterns(key, entry)
                parameters[entry.key.lower()] = (*parameters.get(entry.key.lower(), ()), *values)
        if key == "denied_parameters" and parameters.get("*"):
            self.warn('denied_parameters "*" denies all parameters: its values are ignored', self.line)
        elif parameters.get("*"):
            self.warn('allowed_parameters "*" allows all other parameters: its values are ignored', self.line)
        return parameters

    def patterns(self, key: str, entry: Item) -> list[Pattern]:
        """Parse the values of one parameter, and warn about those that will not match as intended."""
        if isinstance(entry.value, Block) and not entry.labels and not self.json:
            values: list[hcl.Value] = [entry.value]
        else:
            values = _as_list(entry)
        kept = [value for value in values if not (self.json and isinstance(value, bool))]
        where = f'{key} "{entry.key}"'
        if len(kept) < len(values):
            open_ended = "" if kept else ", so that any value matches"
            self.warn(f"{where}: booleans in JSON lists are ignored{open_ended}; use HCL", entry.line)
        for value in kept:
            if key == "allowed_parameters" and isinstance(value, int | float) and not isinstance(value, bool):
                self.warn(f"{where}: numbers never match the values of a request: {value} allows nothing", entry.line)
            elif isinstance(value, str) and (value == "*" or "*" in value[1:-1]):
                self.warn(f"{where}: in \"{value}\" the '*' is a literal character, not a wildcard", entry.line)
        return [_to_pattern(value) for value in kept]


_KEYS: Final = frozenset(
    {
        "capabilities", "policy", "allowed_parameters", "denied_parameters", "required_parameters",
        "min_wrapping_ttl", "max_wrapping_ttl", "pagination_limit", "list_scan_response_keys_filter_path",
        "expiration", "comment", "mfa_methods", "control_group", "subscribe_event_types",
    }
)  # fmt: skip


_LIST_KEYS: Final = frozenset(
    {"capabilities", "allowed_parameters", "denied_parameters", "required_parameters", "subscribe_event_types"}
)


def _as_list(item: Item) -> list[hcl.Value]:
    """Return an item's value as a list. ``{}`` counts as an empty list. Raises HclError otherwise."""
    if isinstance(item.value, list):
        return item.value
    if isinstance(item.value, Block) and not item.value.items and not item.labels:
        return []
    raise HclError(f'"{item.key}" must be a list', item.line)


def _to_pattern(value: hcl.Value) -> Pattern:
    """Convert an HCL value to plain dicts, lists and scalars, recursively."""
    if isinstance(value, Block):
        return {item.key: _to_pattern(item.value) for item in value.items}
    if isinstance(value, list):
        return [_to_pattern(entry) for entry in value]
    return value


def _parse_string(value: object) -> str:
    """Return a string or an integer as a string. Raises ValueError for any other type."""
    if isinstance(value, bool) or not isinstance(value, str | int):
        raise ValueError("expected a string")
    return str(value)


def _parse_seconds(value: object) -> float:
    return float(whole_seconds(value)) if isinstance(value, float) else parse_duration(value)


def _parse_int(value: object) -> int:
    """Parse an integer, which may be a decimal, octal or hexadecimal string. Raises ValueError."""
    if isinstance(value, str) and re.fullmatch(r"[+-]?(0[xX][0-9a-fA-F]{1,15}|[0-9]{1,18})", value):
        digits = value.lstrip("+-").lower()
        base = 16 if digits.startswith("0x") else 8 if digits.startswith("0") else 10
        return int(digits, base) * (-1 if value.startswith("-") else 1)
    if isinstance(value, bool) or not isinstance(value, int):
        raise ValueError("expected a whole number")
    return value


def _parse_filter_path(value: object) -> str:
    """Validate and return the template in ``list_scan_response_keys_filter_path``, which may be empty."""
    text = _parse_string(value)
    if text:
        check_filter_path(text)
    return text
