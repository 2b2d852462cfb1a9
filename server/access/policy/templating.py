"""Identity templates in rule paths, such as ``secret/{{identity.entity.name}}/*``.

The values come from identity providers and users, so they must not be able to widen a rule (compare
GHSA-59w7-v8rr-pr4p, which injected wildcards into OpenBao's rules with templates).
"""

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from ....common.errors import PermissionDenied

if TYPE_CHECKING:
    from .subject import Named, Subject


def check_template(path: str) -> None:
    """Raise ValueError if the ``{{`` and ``}}`` in a path are unbalanced."""
    for part in path.split("{{")[1:]:
        if "}}" not in part:
            raise ValueError("unbalanced templating characters")
    if path.split("{{", 1)[0].count("}}"):
        raise ValueError("unbalanced templating characters")


def render(text: str, identity: Subject | None, *, slashes: bool = False, wildcards: bool = False) -> str | None:
    """Replace the templates in ``text``. Returns None if one has no value for this identity. Raises PermissionDenied if
    a value contains ``/`` without ``slashes``, or ``+`` or ``*`` without ``wildcards``."""
    parts = _render_parts(text, identity)
    if parts is None:
        return None
    for char in ("" if slashes else "/") + ("" if wildcards else "+*"):
        if any(char in value for value in parts[1::2]):
            raise PermissionDenied(f'template substitution contains forbidden value: "{char}"')
    return "".join(parts)


def render_rule(
    rule: str, identity: Subject | None, *, slashes: bool = True, wildcards: bool = False
) -> tuple[str, str] | None:
    """Render the templates in a rule path. Return None if one has no value for this identity.

    Otherwise return the path, and a character in a value that the policy forbids (or an empty string). That is ``/``
    without ``slashes``, and without ``wildcards`` a ``+`` or ``*`` that would act as a wildcard. The ``+`` in
    ``ann+test@example.com`` would not.
    """
    parts = _render_parts(rule, identity)
    if parts is None:
        return None
    path = "".join(parts)
    if not slashes and any("/" in value for value in parts[1::2]):
        return path, "/"
    if not wildcards:
        intended = "x".join(parts[::2])
        if path.endswith("*") > intended.endswith("*"):
            return path, "*"
        if _count_plus_segments(path) > _count_plus_segments(intended):
            return path, "+"
    return path, ""


def _count_plus_segments(path: str) -> int:
    return path.removesuffix("*").split("/").count("+")


def _render_parts(text: str, identity: Subject | None) -> list[str] | None:
    """Split ``text`` into alternating literal parts and template values. Return None if a template has no value."""
    first, *rest = text.split("{{")
    parts = [first]
    for part in rest:
        name, _, plain = part.partition("}}")
        value = None if identity is None else _resolve_template(name.strip(), identity)
        if value is None:
            return None
        parts += value, plain
    return parts


def _resolve_template(name: str, identity: Subject) -> str | None:
    match name.split("."):
        case ["identity", "entity", "aliases", accessor, *field]:
            alias = identity.aliases.get(accessor)
            return None if alias is None else _field(alias, field)
        case ["identity", "entity", *field]:
            return _field(identity, field)
        case ["identity", "groups", "ids" | "names" as by, group_key, *field]:
            for group in identity.groups:
                if group_key == (group.id if by == "ids" else group.name):
                    return _field(group, field)
    return None


def _field(owner: Named, field: list[str]) -> str | None:
    """Return the ID, name or metadata value that the template path ``field`` selects, or None if there is none."""
    match field:
        case ["id"]:
            return owner.id
        case ["name"]:
            return owner.name
        case ["metadata", *key]:
            return owner.metadata.get(".".join(key))
        case ["custom_metadata", *key]:
            custom: Mapping[str, str] = getattr(owner, "custom_metadata", {})
            return custom.get(".".join(key))
    return None


_FILTER_FIELD: Final = re.compile(r"{{ *\.(key|path) *}}")


def check_filter_path(template: str) -> None:
    """Raise ValueError unless ``template`` contains the key, and no fields other than key and path."""
    fields = {match[1] for match in _FILTER_FIELD.finditer(template)}
    if "key" not in fields:
        raise ValueError("the template must contain {{ .key }}")
    if "{{" in _FILTER_FIELD.sub("", template):
        raise ValueError("the template may only contain {{ .key }} and {{ .path }}")


def fill_filter_path(template: str, path: str, key: str) -> str:
    """Render a list filter template for a ``key`` that is listed at ``path``."""
    return _FILTER_FIELD.sub(lambda match: key if match[1] == "key" else path, template)
