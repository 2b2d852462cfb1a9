"""Reads the directives of blocks into values, and collects all problems of a file."""

from __future__ import annotations

import json
from collections.abc import Container, Iterator
from dataclasses import replace
from typing import Any

from ...framework.hcl import Block, Item, Value
from . import known
from .directives import directives
from .errors import at
from .values import Kind

_MISSPELT = 0.75
"""How similar a name must be to a directive, from 0 to 1, to be taken for a misspelling of it."""
_OFF: tuple[Value, ...] = (False, "", "false", [])
"""Values with which a directive asks for nothing."""


def with_lower_names(block: Block) -> Block:
    return replace(block, items=tuple(replace(item, key=item.key.lower()) for item in block.items))


class BlockReader:
    """``problems`` are errors. ``notices`` are messages for the log, with their levels. ``unknown_names`` is the level
    for directives that do not exist."""

    unknown_names: known.Level = "warn"

    def __init__(self, source: str) -> None:
        self.source = source
        self.problems: list[str] = []
        self.notices: list[tuple[str, str]] = []

    def problem(self, line: int, message: str) -> None:
        self.problems.append(at(self.source, line, message))

    def fields(
        self,
        cls: type[Any],
        block: Block,
        where: str,
        ignored: known.Known,
        blocks: tuple[str, ...] = (),
        protective: Container[str] = (),
    ) -> dict[str, Any]:
        """Read the directives of ``cls`` in ``block``. Returns values by field name.

        Names that nobody knows are ignored with a warning, as in Vault. It is an error if such a name seems to be a
        misspelling of a ``protective`` one: without it, the server would be less secure than the file says."""
        table = directives(cls)
        nested = {name.partition(".")[0] for name in table if "." in name}
        values: dict[str, Any] = {}
        seen: dict[str, Item] = {}
        for item in self.flat(block, nested):
            if item.key in blocks:
                continue
            if item.key not in table:
                self.unknown(item, where, ignored, [*table, *nested, *blocks], protective)
                continue
            if item.key in seen:
                first = seen[item.key]
                if first.value != item.value:
                    self.problem(item.line, f"{item.key} has two values; the first is on line {first.line}")
                else:
                    text = f"{item.key} is given twice; the first is on line {first.line}"
                    self.notices.append(("warn", at(self.source, item.line, text)))
            seen[item.key] = item
            target, kind = table[item.key]
            self.read(item, kind, values, target.name)
        return values

    def flat(self, block: Block, nested: set[str]) -> Iterator[Item]:
        """The items of a block. Those of nested blocks are named ``block.directive``. Names are in lower case."""
        for item in with_lower_names(block).items:
            if item.key not in nested:
                yield item
                continue
            for inner in item.value if isinstance(item.value, list) else [item.value]:
                if not isinstance(inner, Block):
                    self.problem(item.line, f"{item.key} must be a block: {item.key} {{ ... }}")
                    continue
                for child in with_lower_names(inner).items:
                    yield Item(f"{item.key}.{child.key}", child.labels, child.value, child.line)

    def read(self, item: Item, kind: Kind, values: dict[str, Any], name: str) -> None:
        if item.labels:
            self.problem(item.line, f"{item.key} takes no label")
            return
        value = item.value
        if isinstance(value, list) and len(value) == 1 and isinstance(value[0], Block):
            value = value[0]  # JSON may write a block as a list of one
        try:
            values[name] = kind.parse(value)
        except ValueError as error:
            if item.key not in known.ONCE_IGNORED:
                self.problem(item.line, f"{item.key}: {error}")
                return
            effect = "ignored"
            if (restrictive := known.ONCE_IGNORED[item.key]) is not None:
                values[name] = kind.parse(restrictive)
                effect = f"treated as {json.dumps(restrictive)}"
            self.notices.append(("warn", at(self.source, item.line, f"{item.key} is {effect}: {error}")))

    def unknown(
        self, item: Item, where: str, ignored: known.Known, names: list[str], protective: Container[str] = ()
    ) -> None:
        level = self.unknown_names
        if item.key in ignored:
            level, reason = ignored[item.key]
            if level == "error" and item.value in _OFF:
                level = "debug"
            text = f"{item.key}: {reason}"
        else:
            from difflib import get_close_matches  # few configurations need it

            close = get_close_matches(item.key, [*names, *ignored], n=1)
            hint = f'; did you mean "{close[0]}"?' if close else ""
            place = f" in {where}" if where else ""
            text = f'unknown directive "{item.key}"{place}{hint}'
            if close and close[0] in protective and get_close_matches(item.key, close, cutoff=_MISSPELT):
                level = "error"
        if level == "error":
            self.problem(item.line, text)
        else:
            self.notices.append((level, at(self.source, item.line, text)))
