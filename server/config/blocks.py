"""Reads the directives of blocks into values, and collects all problems of a file."""

from collections.abc import Container, Iterator
from dataclasses import replace
from typing import Any

from ...common.formats.hcl import Block, Item, Value
from . import ignored_directives
from .directives import directives
from .values import Kind

_MISSPELLING_CUTOFF = 0.75
"""How similar a name must be to a directive, from 0 to 1, to be taken for a misspelling of it."""
_HARMLESS_PREFIXES = ("tls_auto_reload", "telemetry.unauthenticated_", "profiling.unauthenticated_")
"""Directives without which a listener is no less secure, so that a misspelling is only a warning."""
_DISABLED_VALUES: tuple[Value, ...] = (False, "", "false", [])
"""Values that mean that a directive is disabled."""


class ConfigError(Exception):
    """The configuration cannot be used. The message has one line for each problem, with its file and line.

    ``origin`` is the server's configuration file that is at fault, if there is one. A line number may follow it.
    """

    def __init__(self, *problems: str, origin: str = "") -> None:
        super().__init__("\n".join(problems))
        self.problems, self.origin = problems, origin


def with_location(source: str, line: int, message: str) -> str:
    """Prefix a message with its file and line."""
    return f"{source}:{line}: {message}"


def with_lower_names(block: Block) -> Block:
    return replace(block, items=tuple(replace(item, key=item.key.lower()) for item in block.items))


class BlockReader:
    """Reads directives from the blocks of one file, and collects ``problems`` (errors) and ``notices`` (log level and
    message).

    ``unknown_names`` is the level at which unknown directives are reported.
    """

    unknown_names: ignored_directives.Level = "warn"

    def __init__(self, source: str) -> None:
        self.source = source
        self.problems: list[str] = []
        self.notices: list[tuple[str, str]] = []

    def add_problem(self, line: int, message: str) -> None:
        self.problems.append(with_location(self.source, line, message))

    def listener_type(self, label: str, block: Block) -> str:
        """Return the type of a listener. As in Vault, the label can be any name if the block has a ``type``."""
        fields = [item for item in with_lower_names(block).items if item.key == "type"]
        type_ = label
        if label.lower() not in ("tcp", "unix") and fields and isinstance(fields[-1].value, str):
            type_ = fields[-1].value
        for item in fields:
            if str(item.value).lower() != type_.lower():
                text = f'type is ignored, because this is a listener "{type_[:32]}"'
                self.notices.append(("warn", with_location(self.source, item.line, text)))
        return type_

    def read_fields(
        self,
        cls: type[Any],
        block: Block,
        block_name: str,
        ignored: ignored_directives.IgnoredDirectives,
        blocks: tuple[str, ...] = (),
        security_directives: Container[str] = (),
    ) -> dict[str, Any]:
        """Parse the directives that ``cls`` declares from ``block``, and return their values by field name.

        Unknown names are ignored with a warning, as in Vault. A likely misspelling of a ``security_directives`` name is
        an error instead, because the server would be less secure than the file intends.
        """
        table = directives(cls)
        nested = {name.partition(".")[0] for name in table if "." in name}
        values: dict[str, Any] = {}
        seen: dict[str, Item] = {}
        for item in self.flatten(block, nested):
            if item.key in blocks:
                continue
            if item.key not in table:
                self.report_unknown(item, block_name, ignored, [*table, *nested, *blocks], security_directives)
                continue
            if item.key in seen:
                first = seen[item.key]
                if first.value != item.value:
                    self.add_problem(item.line, f"{item.key} has two values; the first is on line {first.line}")
                else:
                    text = f"{item.key} is given twice; the first is on line {first.line}"
                    self.notices.append(("warn", with_location(self.source, item.line, text)))
            seen[item.key] = item
            target, kind = table[item.key]
            self.read_item(item, kind, values, target.name)
        return values

    def flatten(self, block: Block, nested: set[str]) -> Iterator[Item]:
        """Yield the items of a block with lower-case names. Items of the ``nested`` blocks are named
        ``block.directive``.
        """
        for item in with_lower_names(block).items:
            if item.key not in nested:
                yield item
                continue
            for inner in item.value if isinstance(item.value, list) else [item.value]:
                if not isinstance(inner, Block):
                    self.add_problem(item.line, f"{item.key} must be a block: {item.key} {{ ... }}")
                    continue
                for child in with_lower_names(inner).items:
                    yield Item(f"{item.key}.{child.key}", child.labels, child.value, child.line)

    def read_item(self, item: Item, kind: Kind, values: dict[str, Any], name: str) -> None:
        """Parse an item into ``values[name]``, or record an error."""
        if item.labels:
            self.add_problem(item.line, f"{item.key} does not accept a label")
            return
        value = item.value
        if isinstance(value, list) and len(value) == 1 and isinstance(value[0], Block):
            value = value[0]  # JSON may write a block as a list of one
        try:
            values[name] = kind.parse(value)
        except ValueError as error:
            self.add_problem(item.line, f"{item.key}: {error}")

    def report_unknown(
        self,
        item: Item,
        block_name: str,
        ignored: ignored_directives.IgnoredDirectives,
        names: list[str],
        security_directives: Container[str] = (),
    ) -> None:
        """Report an ignored or unknown directive at the appropriate level, and suggest a similar name."""
        level = self.unknown_names
        if item.key in ignored:
            level, reason = ignored[item.key]
            if level == "error" and item.value in _DISABLED_VALUES:
                level = "debug"
            text = f"{item.key}: {reason}"
        elif parent := next(
            (name.partition(".")[0] for name in names if name.endswith(f".{item.key}") and "unauthenticated_" in name),
            "",
        ):
            # Vault ignores a misplaced directive too. One that restricts access is left to the next branch.
            text = f"{item.key} is ignored here: put it in a {parent} {{ ... }} block inside {block_name}"
        else:
            from difflib import get_close_matches  # few configurations need it

            matches = get_close_matches(item.key, [*names, *ignored], n=1)
            hint = f'; did you mean "{matches[0]}"?' if matches else ""
            location = f" in {block_name}" if block_name else ""
            scheme, is_url, _ = item.key.partition("://")  # a misplaced URL may contain a password
            shown = f"{scheme}://..." if is_url else item.key
            text = f'unknown directive "{shown}"{location}{hint}'
            if (
                matches
                and matches[0] in security_directives
                and not matches[0].startswith(_HARMLESS_PREFIXES)
                and get_close_matches(item.key, matches, cutoff=_MISSPELLING_CUTOFF)
            ):
                level = "error"
        if level == "error":
            self.add_problem(item.line, text)
        else:
            self.notices.append((level, with_location(self.source, item.line, text)))
