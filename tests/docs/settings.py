"""Generates the settings tables in docs/configuration.md from the configuration fields and their docstrings."""

import ast
import inspect
import re
from collections.abc import Iterator
from dataclasses import Field
from itertools import pairwise
from typing import Any

from caveau.server.config import listener, model
from caveau.server.config.directives import directives
from caveau.server.config.values import MAX_SECONDS, OCTAL, SECONDS

BLOCKS = {
    "server": model.ServerConfig,
    "listener": listener.ListenerConfig,
    "audit": model.AuditConfig,
    "user_lockout": model.UserLockoutConfig,
    "anomaly_detection": model.AnomalyDetectionConfig,
    "notify": model.NotifyConfig,
    "apply": model.ApplyConfig,
    "service_registration": model.RegistrationConfig,
    "telemetry": model.TelemetryConfig,
}
_EVIDENT_FORMAT = re.compile(r'"(/.*|[\w -]+)"')  # a path, a name or a duration
_COMPUTED_DEFAULT = re.compile(r" Defaults to (.+?)\.(?= |$)")  # of a field that is empty unless it is set


def field_docstrings(cls: type[Any]) -> dict[str, str]:
    """Return the docstring of each field of a class, by field name."""
    [definition] = ast.parse(inspect.getsource(cls)).body
    docstrings = {}
    for above, below in pairwise(definition.body):
        match above, below:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                docstrings[name] = " ".join(text.split())
    return docstrings


def format_default(item: Field[Any], kind: Any) -> str:
    """Format a field's default value for the documentation."""
    value = item.default
    if kind is OCTAL:
        return f"`{value:04o}`"
    if kind in (SECONDS, MAX_SECONDS):
        return "none" if not value else f"`{value / 3600:g}h`" if value >= 3600 else f"`{value:g}s`"
    if isinstance(value, bool):
        return f"`{str(value).lower()}`"
    if isinstance(value, int):
        return f"`{value}`" if value else "0"
    return f"`{value}`" if isinstance(value, str) and value else "none"


def rows(cls: type[Any]) -> Iterator[tuple[str, str, str]]:
    """Yield the name, default and description of each directive."""
    meanings = field_docstrings(cls)
    for name, (field, kind) in directives(cls).items():
        assert field.name in meanings, f"{cls.__name__}.{field.name}: write what it means below it"
        default, example, meaning = format_default(field, kind), field.metadata["example"], meanings[field.name]
        if default == "none" and example and not _EVIDENT_FORMAT.fullmatch(example):
            meaning += f" Example: `{example}`."
        if default == "none" and (computed := _COMPUTED_DEFAULT.search(meaning)):
            default, meaning = computed[1], meaning.replace(computed[0], "")
        meaning += " Reloaded on SIGHUP." * field.metadata["reloads"]
        if (first := (field.metadata["names"] or (name,))[0]) != name:
            meaning = f"Alias for `{first}`."
        yield f"`{name}`", default, meaning


def table(cls: type[Any]) -> str:
    lines = "".join(f"| {' | '.join(cells)} |\n" for cells in rows(cls))
    return f"| Name | Default | Description |\n|---|---|---|\n{lines}"
