"""Prints the API of the given modules of whichever Caveau is imported, as JSON: the parameters of each name."""

from __future__ import annotations

import importlib
import inspect
import json
import sys
from contextlib import suppress

MODULES = (
    "caveau.framework", "caveau.framework.errors", "caveau.framework.messages", "caveau.framework.settings",
    "caveau.framework.storage", "caveau.framework.stored_record", "caveau.framework.token_params",
    "caveau.framework.totp", "caveau.testing", "caveau.testing.plugin",
)  # fmt: skip
"""The modules that the documentation has named since the first release."""
SDK = {
    "caveau.engines": "caveau.framework", "caveau.auth": "caveau.auth.sdk",
    "caveau.databases": "caveau.engines.database.sdk", "caveau.storage": "caveau.storage.sdk",
    "caveau.seals": "caveau.storage.seals.sdk", "caveau.audit": "caveau.server.audit.sdk",
}  # fmt: skip
"""The public module of each entry point group."""
SOURCES = (
    "caveau.auth.roles", "caveau.engines.database.servers", "caveau.engines.database.servers.blocking",
    "caveau.engines.database.servers.root_user", "caveau.engines.database.servers.statements",
    "caveau.framework.listing", "caveau.framework.memo", "caveau.framework.params", "caveau.framework.records",
    "caveau.framework.repair", "caveau.framework.server_files", "caveau.framework.wire", "caveau.server.audit.device",
    "caveau.server.audit.options", "caveau.storage.listing", "caveau.storage.seals", "caveau.storage.seals.keeper",
    "caveau.storage.seals.settings", "caveau.storage.unknown", "caveau.storage.unknown_settings",
)  # fmt: skip
"""The modules from which plugins imported base classes and helpers before there were public modules."""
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


def describe(modules):
    """Return the parameters of every public name in the modules, by qualified name."""
    api = {}
    for path in modules:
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
                f"{name}.{attribute}": getattr(value, attribute)
                for attribute in dir(value)
                # A deprecated alias is listed even if only subclasses or instances have its target.
                if inspect.isclass(value) and hasattr(value, attribute)
            }
            for member, member_value in {name: value, **members}.items():
                if "._" not in f".{member}" and name not in UNDOCUMENTED:
                    api[f"{path}.{member}"] = parameters(member_value)
    return api


if __name__ == "__main__":
    print(json.dumps(describe(sys.argv[1:])))
