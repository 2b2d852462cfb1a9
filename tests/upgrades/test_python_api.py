"""Plugins and test suites that were written for a previous release can still import and call everything."""

from __future__ import annotations

import ast
import importlib
import inspect
import json
import pkgutil
import re
import subprocess
import tomllib
from pathlib import Path

import pytest
from caveau import framework
from caveau.framework import Engine, NoParams, Request
from caveau.tests.support.released import OLDEST, RELEASES, python
from caveau.tests.support.released import parameter as release_parameter

from . import describe_api
from .accepted import PYTHON_API, unexplained
from .describe_api import MODULES, SDK, SOURCES

pytestmark = pytest.mark.heavy

ROOT = Path(__file__).parents[2]
DECORATORS = ("delete", "head", "list_", "patch", "read", "scan", "update")


def incompatibilities(released, current):
    """Describe each change from the ``released`` API to the ``current`` one that could break a caller."""
    for name, old in released.items():
        if name not in current:
            yield f"{name} is gone"
            continue
        new = current[name]
        kinds = {parameter: kind for parameter, kind, _ in new}
        old_required = {parameter for parameter, _, required in old if required}
        for position, (parameter, kind, _) in enumerate(old):
            if kind.startswith("VAR_"):
                if kind not in kinds.values():
                    yield f"{name} no longer takes *{parameter}"
            elif kind == "KEYWORD_ONLY":
                if parameter not in kinds and "VAR_KEYWORD" not in kinds.values():
                    yield f"{name} no longer takes {parameter}"
            elif parameter not in kinds:
                yield f"{name} no longer takes {parameter}"
            elif [entry[:2] for entry in new[position : position + 1]] != [[parameter, kind]]:
                yield f"{name} no longer takes {parameter} at position {position}"
        for parameter, _, required in new:
            supplied_by_pytest = parameter == "request" and name.startswith("caveau.testing.plugin.")
            if required and parameter not in old_required and not supplied_by_pytest:
                yield f"{name} now requires {parameter}"


def look_up(released):
    """Return the current parameters of the released names that still exist, including deprecated ones."""
    current = {}
    for name, old in released.items():
        try:
            value = pkgutil.resolve_name(name)
        except AttributeError:
            continue
        renames = getattr(value.__init__ if inspect.isclass(value) else value, "old_keywords", {})
        old_names = {renames[parameter]: parameter for parameter, *_ in old if parameter in renames}
        current[name] = [[old_names.get(new, new), *rest] for new, *rest in describe_api.parameters(value)]
    return current


@pytest.mark.slow
@pytest.mark.parametrize("release", [*map(release_parameter, RELEASES)])
def test_documented_names_and_arguments_still_exist(releases, release):
    modules = {*MODULES, *SDK.values(), *(() if release == OLDEST else SOURCES)}  # 0.1.0 redesigned those classes
    command = [*python(releases[release]), "-P", describe_api.__file__, *sorted(modules)]
    released = json.loads(subprocess.check_output(command, cwd=releases[release]))
    assert len(released) > 300
    assert unexplained(release, incompatibilities(released, look_up(released)), PYTHON_API) == []


def test_every_entry_point_group_has_a_documented_public_module():
    groups = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]
    assert SDK.keys() == groups.keys() - {"pytest11"}
    page = (ROOT / "docs/plugins.md").read_text()
    for group, path in SDK.items():
        assert f"| `{group}` | `{path}` |" in page
        module = importlib.import_module(path)
        assert {*module.__all__} <= vars(module).keys()
    assert {*framework.__all__} <= {*importlib.import_module(SDK["caveau.auth"]).__all__}


@pytest.mark.parametrize(("example", "group"), [("auth/userpass.py", "auth"), ("storage/inmem.py", "storage")])
def test_a_built_in_example_imports_only_the_public_api(example, group):
    assert f"`{example}`" in (ROOT / "docs/plugins.md").read_text()
    nodes = ast.walk(ast.parse((ROOT / example).read_text()))
    imports = [node for node in nodes if isinstance(node, ast.ImportFrom) and node.level]
    assert {(node.level, node.module) for node in imports} == {(1, "sdk")}
    public = importlib.import_module(SDK[f"caveau.{group}"]).__all__
    assert {alias.name for node in imports for alias in node.names} <= {*public}


def test_the_examples_in_the_documentation_import_only_the_public_api():
    imports = re.findall(r"^from (caveau\S*) import (.+)", (ROOT / "docs/plugins.md").read_text(), re.M)
    assert {module for module, _ in imports} == {"caveau.framework"}
    assert {name for _, names in imports for name in names.split(", ")} <= {*framework.__all__}


def test_routes_take_the_keywords_of_the_first_release():
    flags = {
        "auth": True, "sudo": False, "writes": None, "external": False, "sealed": False, "exists": "", "hidden": False,
        "login": "", "node": "", "setting": "", "streams": False, "in_namespaces": False, "any_token": False,
    }  # fmt: skip

    async def handler(self, req: Request, p: NoParams) -> None:
        """Do nothing."""

    framework.route(op="update", template="general", **flags)(handler)
    for name in DECORATORS:
        getattr(framework, name)(template=name, **flags)(handler)
    routes = type("Plugin", (Engine,), {"handler": handler}).routes
    assert {route.template for route in routes} == {"general", *DECORATORS}
    assert {route.template for route in routes if route.writes} == {"general", "delete", "patch", "update"}


@pytest.mark.parametrize("name", DECORATORS)
def test_a_route_without_a_template_is_an_error(name):
    async def handler(self, req, p): ...

    for arguments in ((), (handler,)):  # @read() and @read
        with pytest.raises(TypeError, match="template"):
            getattr(framework, name)(*arguments)
