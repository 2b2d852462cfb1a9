"""The format ``jsonx``: JSON as XML, with the elements that Vault writes."""

import re
from collections.abc import Mapping
from typing import Any, Final

from ...framework.formats import jsontext

_SPECIAL: Final = re.compile("[<>&\"'\x00-\x1f\ud800-\udfff\ufffe\uffff]")
_REFERENCES: Final = {"<": "&lt;", ">": "&gt;", "&": "&amp;", **{char: f"&#{ord(char)};" for char in "\"'\t\n\r"}}


def dumps(entry: Mapping[str, Any]) -> bytes:
    """Serialize an entry as one line of JSONx. Characters that XML does not allow become U+FFFD.

    As in Vault, there is one element per field, sorted by name, and no root element.
    """
    parts: list[str] = []
    stack = _fields(entry)  # a stack instead of recursion, because requests can be nested 500 levels deep
    while stack:
        name, value = stack.pop()
        match value:
            case _ClosingTag():
                parts.append(value)
            case None:
                parts.append(f"<json:null{name} />")
            case bool():
                parts.append(f"<json:boolean{name}>{'true' if value else 'false'}</json:boolean>")
            case str():
                parts.append(f"<json:string{name}>{_escape_xml(value)}</json:string>")
            case Mapping():
                parts.append(f"<json:object{name}>")
                stack += [("", _ClosingTag("</json:object>")), *_fields(value)]
            case list():
                parts.append(f"<json:array{name}>")
                stack += [("", _ClosingTag("</json:array>")), *(("", item) for item in reversed(value))]
            case _:
                parts.append(f"<json:number{name}>{jsontext.dumps(value).decode()}</json:number>")
    return "".join(parts).encode()


class _ClosingTag(str):
    """A closing tag on the stack, as opposed to a string value."""


def _fields(values: Mapping[str, Any]) -> list[tuple[str, Any]]:
    """Return the XML ``name`` attribute and the value of each field, in reverse order of name for use as a stack."""
    return [(f' name="{_escape_xml(name)}"' if name else "", values[name]) for name in sorted(values, reverse=True)]


def _escape_xml(text: str) -> str:
    return _SPECIAL.sub(lambda match: _REFERENCES.get(match[0], "\ufffd"), text)
