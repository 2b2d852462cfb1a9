"""Parses the ``control_group`` block of a rule, which lists the approvals that a request needs."""

from dataclasses import dataclass, field

from ....common.formats.hcl import Block, HclError, Item, Value
from ....framework.wire import parse_bool, parse_duration

_GROUP_KEYS = frozenset({"ttl", "factor"})
_FACTOR_KEYS = frozenset({"controlled_capabilities", "identity"})
_IDENTITY_KEYS = frozenset({"group_ids", "group_names", "approvals", "ttl", "self_authorization"})
_MAX_APPROVALS = 100


@dataclass(frozen=True, slots=True)
class Factor:
    """Requires a number of ``approvals`` from members of some groups, for operations that need one of ``capabilities``
    (empty: all). An approval is valid for ``ttl`` seconds (0: as long as the request is held).

    The name is only a label, and several policies can use the same one.
    """

    name: str = field(compare=False)
    capabilities: tuple[str, ...] = ()
    group_ids: tuple[str, ...] = ()
    group_names: tuple[str, ...] = ()
    approvals: int = 1
    ttl: float = 0.0
    self_authorization: bool = False


@dataclass(frozen=True, slots=True)
class Control:
    """The approvals for an operation. ``sudo`` has additional factors for paths that require sudo. ``ttl`` is how many
    seconds the request is held; 0 for the server's default."""

    factors: tuple[Factor, ...] = ()
    sudo: tuple[Factor, ...] = ()
    ttl: float = 0.0

    def required_factors(self, *, sudo: bool) -> tuple[Factor, ...]:
        return (
            (*self.factors, *(factor for factor in self.sudo if factor not in self.factors)) if sudo else self.factors
        )

    def unsatisfied_factors(self, approved: tuple[Factor, ...], *, sudo: bool = False) -> tuple[Factor, ...]:
        """Return all required factors if any of them is missing from ``approved``, otherwise an empty tuple."""
        factors = self.required_factors(sudo=sudo)
        return () if set(factors) <= set(approved) else factors


def parse_control_groups(rule: Block, capabilities: frozenset[str]) -> tuple[tuple[Factor, ...], float]:
    """Parse the factors of a rule with these capabilities, and the time for which requests are held.

    Raises HclError.
    """
    factors, ttl = list[Factor](), 0.0
    for _, group, line in rule.blocks("control_group"):
        _check_keys(group, _GROUP_KEYS)
        ttl = group.last("ttl", _parse_seconds, ttl)
        before = len(factors)
        for (name,), factor, factor_line in group.blocks("factor", 1):
            factors.append(_parse_factor(name, factor, factor_line, capabilities))
        if len(factors) == before:
            raise HclError("control_group has no factor", line)
    return tuple(factors), ttl


def _parse_factor(name: str, block: Block, line: int, capabilities: frozenset[str]) -> Factor:
    """Parse a ``factor`` block: the groups that may approve, the number of approvals, and which of the rule's
    ``capabilities`` need them. Raises HclError if it is invalid.
    """
    _check_keys(block, _FACTOR_KEYS)
    controlled = frozenset(word for item in block.all("controlled_capabilities") for word in _parse_strings(item))
    if unknown := controlled - capabilities:
        raise HclError(f'factor "{name}": controlled capability "{min(unknown)}" is not a capability of the rule', line)
    identities = list(block.blocks("identity"))
    if len(identities) != 1:
        raise HclError(f'factor "{name}" requires one identity block', line)
    _, identity, identity_line = identities[0]
    _check_keys(identity, _IDENTITY_KEYS)
    ids = frozenset(word for item in identity.all("group_ids") for word in _parse_strings(item))
    names = frozenset(word.lower() for item in identity.all("group_names") for word in _parse_strings(item))
    if not ids and not names:
        raise HclError(f'factor "{name}" has no groups', identity_line)
    approvals, ttl = identity.last("approvals", _parse_approvals, 1), identity.last("ttl", _parse_seconds, 0.0)
    self_authorization = identity.last("self_authorization", parse_bool, False)
    return Factor(
        name, tuple(sorted(controlled)), tuple(sorted(ids)), tuple(sorted(names)), approvals, ttl, self_authorization
    )


def _check_keys(block: Block, valid_keys: frozenset[str]) -> None:
    for item in block.items:
        if item.key not in valid_keys:
            raise HclError(f'invalid key "{item.key}" in control_group', item.line)


def _parse_strings(item: Item) -> list[str]:
    """Return an item's value, a string or a list of strings, as a list. Raises HclError for an empty string or any
    other type.
    """
    values: list[Value] = item.value if isinstance(item.value, list) else [item.value]
    if not all(isinstance(value, str) and value for value in values):
        raise HclError(f"{item.key} must be a list of strings", item.line)
    return [str(value) for value in values]


def _parse_seconds(value: object) -> float:
    """Parse a duration into seconds. Raises ValueError if it is invalid or negative."""
    seconds = parse_duration(value)
    if seconds < 0:
        raise ValueError("must not be negative")
    return seconds


def _parse_approvals(value: object) -> int:
    """Return the number of required approvals. Raises ValueError unless it is an integer from 1 to
    ``_MAX_APPROVALS``.
    """
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value <= _MAX_APPROVALS:
        raise ValueError(f"it must be a whole number from 1 to {_MAX_APPROVALS}")
    return value
