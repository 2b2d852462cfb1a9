"""The public Python API changes only on purpose. ``public_api.txt`` lists its names and signatures.

To record a change, run this file with Python, and describe the change in the changelog.
"""

import ast
import importlib
import inspect
import re
import tomllib
from annotationlib import Format
from pathlib import Path

import pytest
from caveau import framework
from caveau.framework import Engine, NoParams, Request

ROOT = Path(__file__).parents[2]
DECORATORS = ("delete", "head", "list_", "patch", "read", "scan", "update")


SDK = {
    "caveau.engines": "caveau.framework", "caveau.auth": "caveau.auth.sdk",
    "caveau.databases": "caveau.engines.database.sdk", "caveau.storage": "caveau.storage.sdk",
    "caveau.seals": "caveau.storage.seals.sdk", "caveau.audit": "caveau.server.audit.sdk",
}  # fmt: skip
"""The public module of each entry point group."""
STORED_API = Path(__file__).with_name("public_api.txt")


def is_ours(value):
    return (getattr(value, "__module__", None) or "").startswith("caveau.")


def signature(function):
    """Omits annotations and default values, whose text depends on the Python version and on the file layout."""
    parameters = [
        each.replace(annotation=each.empty, default=each.empty if each.default is each.empty else ...)
        for each in inspect.signature(function, annotation_format=Format.STRING).parameters.values()
    ]
    text = str(inspect.Signature(parameters)).replace("Ellipsis", "...")
    return f"{text} async" if inspect.iscoroutinefunction(function) else text


def describe(name, value):
    """Yield a line for a public name, and one for each member that a class has from Caveau."""
    yield name + (signature(value) if inspect.isfunction(value) else "")
    if inspect.isclass(value):
        bases = filter(is_ours, value.__mro__)
        for member in sorted({each for base in bases for each in (*vars(base), *inspect.get_annotations(base))}):
            target = getattr(value, member, None)
            is_function = (inspect.isfunction(target) or inspect.ismethod(target)) and is_ours(target)
            if not member.startswith("_") or (member == "__init__" and is_function):
                yield f"{name}.{member}{signature(target) if is_function else ''}"


def public_api():
    lines, described = [], set()
    for path in (*SDK.values(), "caveau.testing"):
        module = importlib.import_module(path)
        for name in sorted(module.__all__):
            value = getattr(module, name)
            lines += [f"{path}.{name}"] if id(value) in described else describe(f"{path}.{name}", value)
            described.add(id(value))
    return lines


def test_the_public_api_matches_the_stored_list():
    assert public_api() == STORED_API.read_text().splitlines()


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


def test_routes_take_their_keywords():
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


if __name__ == "__main__":
    STORED_API.write_text("\n".join(public_api()) + "\n")
