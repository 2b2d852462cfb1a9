"""``initialize`` blocks: requests that a new server executes once, as in OpenBao."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import field
from typing import Any

from ...common.formats.hcl import Block
from ...common.records import record_class
from .values import to_plain

OPERATIONS = {"create": "update"} | {name: name for name in ("update", "read", "delete", "list", "patch", "scan")}
SOURCES = ("env", "file", "request", "response")
APPLY = "apply"
_FIELDS = ("operation", "path", "token", "data", "headers", "allow_failure", "when")
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")


@record_class(frozen=True, slots=True, kw_only=True)
class InitRequest:
    """One request of an ``initialize`` block. Each of its ``fields`` is a value, or a mapping with ``eval_source`` that
    refers to one.
    """

    block: str
    name: str
    fields: Mapping[str, Any] = field(repr=False)
    origin: str = field(default="", compare=False)

    @property
    def path(self) -> str:
        return f"{self.block}/{self.name}"


def parse_init_requests(block: str, content: Block, source: str, line: int) -> Iterator[InitRequest]:
    """Parse an ``initialize`` block into requests. Its ``apply`` directive becomes a final request named ``apply``.
    Raises ValueError or HclError.
    """
    if unknown := sorted({item.key for item in content.items} - {"request", APPLY}):
        raise ValueError(f'initialize "{block}" may only contain request blocks and apply, not {", ".join(unknown)}')
    for (name,), request, request_line in content.blocks("request", 1):
        label = f'initialize "{block}", request "{name}"'
        if not (_NAME.fullmatch(block) and _NAME.fullmatch(name)):
            raise ValueError(f"{label}: names may only contain letters, digits, _ and -")
        fields = to_plain(request)
        if unknown := sorted(set(fields) - set(_FIELDS)):
            raise ValueError(f"{label}: no such field: {', '.join(unknown)}")
        if missing := [required for required in ("operation", "path") if not fields.get(required)]:
            raise ValueError(f"{label} needs {missing[0]}")
        if isinstance(fields["operation"], str) and fields["operation"] not in OPERATIONS:
            raise ValueError(f"{label}: operation must be one of {', '.join(OPERATIONS)}")
        for reference in find_references(fields):
            eval_source = reference["eval_source"]
            if eval_source not in SOURCES:
                raise ValueError(f"{label}: eval_source must be one of {', '.join(SOURCES)}, not {eval_source}")
        yield InitRequest(block=block, name=name, fields=fields, origin=f"{source}:{request_line or line}")
    for item in content.all(APPLY):
        if not isinstance(item.value, str) or not item.value:
            raise ValueError(
                f'initialize "{block}": apply must be the path of a directory with declarative configuration'
            )
        yield InitRequest(block=block, name=APPLY, fields={APPLY: item.value}, origin=f"{source}:{item.line}")


def find_references(value: Any) -> Iterator[Mapping[str, Any]]:
    """Yield every mapping with ``eval_source`` in ``value``, recursively."""
    if isinstance(value, dict):
        if "eval_source" in value:
            yield value
        for child in value.values():
            yield from find_references(child)
    elif isinstance(value, list):
        for child in value:
            yield from find_references(child)
