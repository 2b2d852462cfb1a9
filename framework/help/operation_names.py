"""Operation IDs (``operationId``) and response fields for the OpenAPI document.

Generated clients derive method and type names from the IDs, so they match Vault's. Most follow from the path by a few
rules, and ``Names`` has the exceptions.
"""

import functools
import re
from collections.abc import Iterator, Mapping
from dataclasses import field
from typing import Final

from ...common.records import record_class

_VERBS: Final = {"update": "write", "header": "head"}
_PARAMETER: Final = re.compile(r"\{\w+\}")
_CONFIGURATION: Final = "configuration"
_VERBATIM_SEGMENT: Final = "acme"  # paths with this segment keep all of their words in the name


@record_class(frozen=True, slots=True)
class Names:
    """The naming rules for an engine's operations."""

    prefix: str = ""  # of all operation IDs
    exceptions: Mapping[tuple[str, str], str] = field(default_factory=dict)
    """Names by operation and path, with ``{}`` for parameters. The operation ``""`` gives the noun for all
    operations.
    """
    folders: Mapping[str, str] = field(default_factory=dict)  # replacement text, by path prefix
    responses: Mapping[tuple[str, str], Mapping[str, str] | None] = field(default_factory=dict)
    """The JSON type of each response field, by operation and path. None means the same fields as a write."""

    @classmethod
    def parse(cls, prefix: str, text: str, responses: str = "") -> Names:
        """Parse naming rules such as ``roles/{} role``, ``code/{} read=generate-code`` and ``oidc/* oidc``.

        ``responses`` has lines such as ``read code/{} -> code period:integer``.
        """
        exceptions, folders = dict[tuple[str, str], str](), dict[str, str]()
        for line in text.splitlines():
            path, *names = line.split()
            if path.endswith("/*"):
                folders[path[:-1]] = "".join(names)
                continue
            for rule in names:
                op, _, name = rule.rpartition("=")
                exceptions[op, path] = name
        return cls(prefix, exceptions, folders, dict(_parse_responses(responses)))

    def operation_id(self, op: str, path: str, *, alone: bool) -> str:
        """Return the ID of an operation on a path in OpenAPI notation. A list path ends in a slash.

        ``alone`` means that the path supports no other operation, so a write is named as an action.
        """
        shape = shape_of(path)
        if override := self.exceptions.get((op, shape)):
            return _join_words(self.prefix, override)
        if override := self.exceptions.get(("", shape)):
            return _join_words(self.prefix, _name_for_noun(op, override))
        for folder, replacement in self.folders.items():
            if shape.startswith(folder):
                relative = "/".join(path.split("/")[folder.count("/") :])
                return _join_words(self.prefix, replacement, _default_name(op, relative, alone=alone))
        return _join_words(self.prefix, _default_name(op, path, alone=alone))


def _parse_responses(text: str) -> Iterator[tuple[tuple[str, str], Mapping[str, str] | None]]:
    """Parse response descriptions, and yield the field types for each operation and path."""
    for line in text.splitlines():
        target, _, description = line.partition(" -> ")
        op, *paths = target.split()
        named = (field_spec.partition(":") for field_spec in description.split())
        fields = None if description == "=" else {name: type_ or "string" for name, _, type_ in named}
        for path in paths:
            yield (op, path), fields


def shape_of(path: str) -> str:
    """Return a path with each parameter replaced by ``{}``."""
    return _PARAMETER.sub("{}", path)


@functools.cache  # there are about a thousand operations
def _default_name(op: str, path: str, *, alone: bool) -> str:
    """Derive the default operation ID from a path.

    Examples: ``read-role`` for ``roles/{name}``, ``list-roles`` for ``roles/``, ``configure-ca`` for ``config/ca``, and
    ``rotate-key`` for ``keys/{name}/rotate``.
    """
    segments = path.strip("/").split("/")
    words = ["" if segment.startswith("{") else _to_kebab_case(segment) for segment in segments]
    if _VERBATIM_SEGMENT in words:
        return _join_words(
            _VERBS.get(op, op), *(word or segment[1:-1] for word, segment in zip(words, segments, strict=True))
        )
    named = [*(not word for word in words[1:]), False]  # whether a parameter follows, so it is about a single object
    nouns = [_singular(word) if one else word for word, one in zip(words, named, strict=True) if word]
    if op == "update" and alone and nouns:
        return _join_words([word for word in words if word][-1], *nouns[:-1])
    return _name_for_noun(
        op, _join_words(*nouns[1:], _CONFIGURATION) if nouns[:1] == ["config"] else _join_words(*nouns)
    )


def _name_for_noun(op: str, noun: str) -> str:
    """Return the ID of the operation ``op`` on the resource ``noun``."""
    if op == "update" and noun.endswith(_CONFIGURATION):
        return _join_words("configure", noun.removesuffix(_CONFIGURATION).rstrip("-"))
    return _join_words(_VERBS.get(op, op), _plural(noun) if op == "list" else noun)


def type_name(operation: str, kind: str) -> str:
    """Return the schema name of an operation's request or response, such as ``PkiReadRoleResponse``."""
    return "".join(word[:1].upper() + word[1:] for word in re.split(r"[^A-Za-z0-9]+", operation)) + kind


def _to_kebab_case(segment: str) -> str:
    return re.sub(r"[^A-Za-z0-9]+", "-", segment).strip("-").lower()


def _join_words(*words: str) -> str:
    return "-".join(filter(None, words))


def _singular(word: str) -> str:
    """Return the singular of an English word, using simple suffix rules (``policies`` becomes ``policy``)."""
    if word.endswith("ies"):
        return f"{word[:-3]}y"
    return word[:-1] if word.endswith("s") and not word.endswith(("ss", "us")) else word


def _plural(word: str) -> str:
    """Return the plural of an English word, using simple suffix rules. Words that end in ``s`` or ``data`` are
    unchanged.
    """
    if word.endswith(("s", "data")) or not word:
        return word
    return f"{word[:-1]}ies" if re.search("[^aeiou]y$", word) else f"{word}s"
