"""Changes of a directory as text (LDIF, RFC 2849), with templates in their values.

The text is parsed before the templates are filled. What they result in is therefore always a value, and never another
line.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from textwrap import dedent

from ...framework import base64text
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from .. import name_templates

_LINE = re.compile(r"([A-Za-z][\w.;-]*|\d[\d.]*)(:<|::?) *(.*)", re.DOTALL)
_WAYS = ("add", "delete", "replace")
_Parts = tuple[tuple[str, str, tuple["Value", ...]], ...]


@dataclass(frozen=True, slots=True)
class Value:
    """The template of a value. ``encoded``: what it results in is base64."""

    template: str
    encoded: bool = False

    def fill(self, fields: Mapping[str, str], now: float) -> bytes:
        """Raises InvalidRequest."""
        text = name_templates.render_text(self.template, fields, now)
        if self.encoded:
            return base64text.decode(text.strip(), f"{self.template[:64]!r} does not result in base64")
        return text.encode(errors="surrogateescape")


@dataclass(frozen=True, slots=True)
class Change:
    """A change of one entry. ``kind``: add, modify or delete. ``parts``: what happens to each attribute (add, delete or
    replace), and its values."""

    kind: str
    dn: Value
    parts: _Parts = ()

    def fill(self, fields: Mapping[str, str], now: float) -> FilledChange:
        """Raises InvalidRequest."""
        parts = [(way, name, [value.fill(fields, now) for value in values]) for way, name, values in self.parts]
        return FilledChange(self.kind, self.dn.fill(fields, now).decode(errors="replace").strip(), parts)


@dataclass(frozen=True, slots=True)
class FilledChange:
    kind: str
    dn: str
    parts: Sequence[tuple[str, str, Sequence[bytes]]]


def parse(text: str) -> list[Change]:
    """Return the changes in a text. Raises InvalidRequest."""
    changes: list[Change] = []
    record: list[_Line] = []
    for line in [*_lines(base64text.bare(dedent(text.replace("\r\n", "\n")))), _Line(0, "")]:
        if line.text.strip():
            record.append(line)
        elif record:
            changes.append(_change(record))
            record = []
    return changes


@dataclass(frozen=True, slots=True)
class _Line:
    number: int
    text: str

    def wrong(self, problem: str) -> InvalidRequest:
        return InvalidRequest(f"LDIF, line {self.number}: {problem}")

    def read(self) -> tuple[str, Value]:
        """Return the name and the value. Raises InvalidRequest."""
        found = _LINE.fullmatch(self.text)
        if found is None:
            raise self.wrong("it must have the form NAME: VALUE, or NAME:: VALUE for base64")
        if found[2] == ":<":
            raise self.wrong("values cannot come from files or URLs")
        return found[1], Value(found[3], encoded=found[2] == "::")


def _lines(text: str) -> list[_Line]:
    """The lines without comments. A line that begins with a space continues the one before it."""
    found: list[_Line] = []
    for number, line in enumerate(text.split("\n"), 1):
        if line.startswith(" ") and line.strip() and found and found[-1].text.strip():
            found[-1] = _Line(found[-1].number, found[-1].text + line[1:])
        else:
            found.append(_Line(number, line))
    return [line for line in found if not line.text.startswith(("#", "version:"))]


def _change(record: Sequence[_Line]) -> Change:
    name, dn = record[0].read()
    if name.lower() != "dn":
        raise record[0].wrong("a change begins with dn:")
    kind, rest = "add", list(record[1:])
    if rest and rest[0].text.lower().startswith("changetype:"):
        kind = rest.pop(0).text.partition(":")[2].strip().lower()
    if kind == "add":
        return Change(kind, dn, _attributes(rest, record[0]))
    if kind == "modify":
        return Change(kind, dn, tuple(_modifications(rest)))
    if kind == "delete" and not rest:
        return Change(kind, dn)
    raise record[0].wrong("changetype must be add, modify or delete, and nothing follows delete")


def _attributes(lines: Sequence[_Line], first: _Line) -> _Parts:
    """The attributes of a new entry."""
    found: dict[str, list[Value]] = {}
    for line in lines:
        name, value = line.read()
        found.setdefault(name, []).append(value)
    if not found:
        raise first.wrong("the entry has no attributes")
    return tuple(("add", name, tuple(values)) for name, values in found.items())


def _modifications(lines: Sequence[_Line]) -> Iterator[tuple[str, str, tuple[Value, ...]]]:
    """The parts of a ``modify``, which end with ``-``."""
    way, attribute, values = "", "", list[Value]()
    for line in lines:
        if line.text.strip() == "-":
            if way:
                yield way, attribute, tuple(values)
            way = ""
            continue
        name, value = line.read()
        if not way:
            if name.lower() not in _WAYS:
                raise line.wrong("a modification begins with add:, delete: or replace:")
            way, attribute, values = name.lower(), value.template.strip(), []
        elif name.lower() != attribute.lower():
            raise line.wrong(f"a value of {attribute[:64]} must follow, or a line with only -")
        else:
            values.append(value)
    if way:
        yield way, attribute, tuple(values)
