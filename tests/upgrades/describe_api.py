"""Prints the documented Python API of whichever Caveau is imported, as JSON: the parameters of each name."""

from __future__ import annotations

import importlib
import inspect
import json
from contextlib import suppress

MODULES = (
    "caveau.framework", "caveau.framework.errors", "caveau.framework.messages", "caveau.framework.settings",
    "caveau.framework.storage", "caveau.framework.stored_record", "caveau.framework.token_params",
    "caveau.framework.totp", "caveau.testing", "caveau.testing.plugin",
)  # fmt: skip
"""The modules that docs/plugins.md and docs/testing.md name."""
UNDOCUMENTED = {"tuples", "TYPE_CHECKING"}  # the latter is imported from typing, and only looks like our constant


def parameters(value):
    """Return the name and kind of each parameter, and whether it is required."""
    with suppress(TypeError, ValueError):  # it is not callable, or it is built in
        return [
            [
                parameter.name,
                parameter.kind.name,
                parameter.default is parameter.empty and not parameter.kind.name.startswith("VAR_"),
            ]
            for parameter in inspect.signature(value).parameters.values()
        ]
    return []


def describe():
    """Return the parameters of every public name in the documented modules, by qualified name."""
    api = {}
    for path in MODULES:
        try:
            module = importlib.import_module(path)
        except ModuleNotFoundError:  # an earlier release does not have it
            continue
        defined_names = [
            name for name, value in vars(module).items() if name.isupper() or inspect.getmodule(value) is module
        ]
        for name in getattr(module, "__all__", defined_names):
            value = getattr(module, name)
            members = {
                f"{name}.{attribute}": getattr(value, attribute, None)
                for attribute in dir(value)
                if inspect.isclass(value)
            }
            for member, member_value in {name: value, **members}.items():
                if "._" not in f".{member}" and name not in UNDOCUMENTED:
                    api[f"{path}.{member}"] = parameters(member_value)
    return api


if __name__ == "__main__":
    print(json.dumps(describe()))
