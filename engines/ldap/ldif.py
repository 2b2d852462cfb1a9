"""Parses LDIF (RFC 2849) change records whose values are templates.

The text is parsed before the templates are rendered, so their output is always a value and cannot inject further lines.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from textwrap import dedent

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.formats import base64text
from .. import name_templates

_LINE = re.compile(r"([A-Za-z][\w.;-]*|\d[\d.]*)(:<|::?) *(.*)", re.DOTALL)
_MODIFY_OPERATIONS = ("add", "delete", "replace")
_Parts = tuple[tuple[str, str, tuple["Value", ...]], ...]
_LOGIN_ATTRIBUTES = (
    "userpassword", "unicodepwd", "racfpassword", "racfpassphrase", "useraccountcontrol", "accountexpires",
    "pwdaccountlockedtime", "pwdendtime", "nsaccountlock",
)  # fmt: skip


@record_class(frozen=True, slots=True)
class Value:
    """The template of an LDIF value. If ``encoded`` is set, its output is base64."""

    template: str
    encoded: bool = False

    def render(self, fields: Mapping[str, str], now: float) -> bytes:
        """Render the template, decoding the result if it is base64. Raises InvalidRequest if either fails."""
        text = name_templates.render_text(self.template, fields, now)
        if self.encoded:
            return base64text.decode(text.strip(), f"{self.template[:64]!r} does not result in base64")
        return text.encode(errors="surrogateescape")


@record_class(frozen=True, slots=True)
class Change:
    """The template of a change to one entry.

    ``kind`` is add, modify or delete. ``parts`` has the operation (add, delete or replace), the name and the values for
    each attribute.
    """

    kind: str
    dn: Value
    parts: _Parts = ()

    @property
    def values(self) -> list[Value]:
        return [self.dn, *(value for _, _, values in self.parts for value in values)]

    def render(self, fields: Mapping[str, str], now: float) -> RenderedChange:
        """Render the DN and all values of the change. Raises InvalidRequest if a template fails."""
        parts = [
            (operation, name, [value.render(fields, now) for value in values]) for operation, name, values in self.parts
        ]
        return RenderedChange(self.kind, self.dn.render(fields, now).decode(errors="replace").strip(), parts)


@record_class(frozen=True, slots=True)
class RenderedChange:
    """A ``Change`` whose templates have been rendered."""

    kind: str
    dn: str
    parts: Sequence[tuple[str, str, Sequence[bytes]]]

    def split(self) -> list[RenderedChange]:
        """Return a modification as one change for each value that it adds or deletes, and for each other part."""
        parts: list[tuple[str, str, Sequence[bytes]]] = []
        for operation, name, values in self.parts:
            groups = [[value] for value in values] if values and operation != "replace" else [list(values)]
            parts += [(operation, name, group) for group in groups]
        return [RenderedChange(self.kind, self.dn, [part]) for part in parts]


@record_class(frozen=True, slots=True)
class CreatedAccount:
    """What a ``creation_ldif`` has created. The password and the DNs are empty if they are not known.

    ``joined`` has the group, attribute and value of each member that it has added. ``memberships`` has the same if it
    has added no entry, so that they are all that the lease grants.
    """

    username: str
    password: str = field(repr=False)
    dns: Sequence[str]
    memberships: Sequence[Sequence[str]]
    joined: Sequence[Sequence[str]]

    def is_named_by(self, text: str) -> bool:
        """Return whether a DN or an attribute's value is the name of the account or of one of its entries."""
        return _comparable(text) in map(_comparable, (self.username, *self.dns))

    def is_locked_by(self, change: RenderedChange) -> bool:
        """Return whether a change is for the account's password, or for an attribute that disables it."""
        return self.is_named_by(change.dn) and any(name.lower() in _LOGIN_ATTRIBUTES for _, name, _ in change.parts)

    def has_joined(self, group: str) -> bool:
        return any(_comparable(group) == _comparable(dn) for dn, _, _ in self.joined)


def names_changed_entry(text: str, changes: Sequence[RenderedChange]) -> bool:
    """Return whether an attribute's value is the DN or the name of an entry to which one of the changes applies."""
    dns = [_comparable(change.dn) for change in changes]
    return any(_comparable(text) in (dn, dn.partition(",")[0].partition("=")[2]) for dn in dns)


def _comparable(dn: str) -> str:
    return ",".join("=".join(word.strip() for word in rdn.split("=")) for rdn in dn.lower().split(","))


def parse(text: str) -> list[Change]:
    """Parse LDIF text into change templates. Raises InvalidRequest if it is malformed."""
    changes: list[Change] = []
    record: list[_Line] = []
    for line in [*_unfold_lines(base64text.strip_file_text(dedent(text.replace("\r\n", "\n")))), _Line(0, "")]:
        if line.text.strip():
            record.append(line)
        elif record:
            changes.append(_parse_record(record))
            record = []
    return changes


@record_class(frozen=True, slots=True)
class _Line:
    number: int
    text: str

    def make_error(self, problem: str) -> InvalidRequest:
        """Return an InvalidRequest that reports ``problem`` with this line's number."""
        return InvalidRequest(f"LDIF, line {self.number}: {problem}")

    def parse(self) -> tuple[str, Value]:
        """Parse the line into its name and value. Raises InvalidRequest if it is malformed or refers to a URL."""
        match = _LINE.fullmatch(self.text)
        if match is None:
            raise self.make_error("it must have the form NAME: VALUE, or NAME:: VALUE for base64")
        if match[2] == ":<":
            raise self.make_error("values cannot come from files or URLs")
        return match[1], Value(match[3], encoded=match[2] == "::")


def _unfold_lines(text: str) -> list[_Line]:
    """Return the unfolded lines, without comments and the version line. A leading space continues the previous line."""
    lines: list[_Line] = []
    for number, line in enumerate(text.split("\n"), 1):
        if line.startswith(" ") and line.strip() and lines and lines[-1].text.strip():
            lines[-1] = _Line(lines[-1].number, lines[-1].text + line[1:])
        else:
            lines.append(_Line(number, line))
    return [line for line in lines if not line.text.startswith(("#", "version:"))]


def _parse_record(record: Sequence[_Line]) -> Change:
    """Parse the lines of one LDIF record. Raises InvalidRequest if they are malformed."""
    name, dn = record[0].parse()
    if name.lower() != "dn":
        raise record[0].make_error("a record must begin with a dn: line")
    kind, rest = "add", list(record[1:])
    if rest and rest[0].text.lower().startswith("changetype:"):
        kind = rest.pop(0).text.partition(":")[2].strip().lower()
    if kind == "add":
        return Change(kind, dn, _parse_attributes(rest, record[0]))
    if kind == "modify":
        return Change(kind, dn, tuple(_parse_modifications(rest)))
    if kind == "delete" and not rest:
        return Change(kind, dn)
    raise record[0].make_error(
        "changetype must be add, modify or delete, and a delete record cannot have further lines"
    )


def _parse_attributes(lines: Sequence[_Line], first: _Line) -> _Parts:
    """Parse the attributes of an ``add`` record. ``first`` is its ``dn:`` line, for error messages."""
    attributes: dict[str, list[Value]] = {}
    for line in lines:
        name, value = line.parse()
        attributes.setdefault(name, []).append(value)
    if not attributes:
        raise first.make_error("the entry has no attributes")
    return tuple(("add", name, tuple(values)) for name, values in attributes.items())


def _parse_modifications(lines: Sequence[_Line]) -> Iterator[tuple[str, str, tuple[Value, ...]]]:
    """Yield the operation, attribute and values of each part of a ``modify`` record. Parts end with a ``-`` line."""
    operation, attribute, values = "", "", list[Value]()
    for line in lines:
        if line.text.strip() == "-":
            if operation:
                yield operation, attribute, tuple(values)
            operation = ""
            continue
        name, value = line.parse()
        if not operation:
            if name.lower() not in _MODIFY_OPERATIONS:
                raise line.make_error("a modification must begin with add:, delete: or replace:")
            operation, attribute, values = name.lower(), value.template.strip(), []
        elif name.lower() != attribute.lower():
            raise line.make_error(f"expected a value of {attribute[:64]}, or a line with only -")
        else:
            values.append(value)
    if operation:
        yield operation, attribute, tuple(values)
