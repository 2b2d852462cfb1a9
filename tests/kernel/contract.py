"""The contract for ``lint-imports`` that keeps privileged modules inside the kernel and the trusted infrastructure."""

import ast
from collections.abc import Iterator
from importlib.util import resolve_name
from pathlib import Path

from caveau.tests.kernel.declaration import (
    KERNEL,
    PRIVATE_ATTRIBUTES,
    PRIVILEGED,
    PUBLIC_NAMES,
    ROOT,
    SHARED,
    TRUSTED,
    files,
    module_name,
)
from grimp import ImportGraph
from importlinter import Contract, ContractCheck, output

_PRIVILEGED_MODULES = {module_name(path) for path in PRIVILEGED}
_UNSHARED_MODULES = {module_name(path) for path in KERNEL - SHARED - PRIVILEGED if path.startswith("server/")}
_ROUTE_DECORATORS = {"read", "update", "patch", "delete", "list_", "scan"}


def violations(path: str, source: str) -> Iterator[str]:
    """Yield what the module at ``path`` may not do. Imports in functions and for type annotations count."""
    if path in KERNEL:
        return
    tree, package = ast.parse(source), module_name(str(Path(path).with_name("__init__.py")))
    for node in ast.walk(tree):
        if path in TRUSTED:
            if _defines_routes(node):
                yield f"{path}:{node.lineno}: trusted infrastructure defines routes in {node.name}"
        else:
            for alias in _imports(node, package, _PRIVILEGED_MODULES):
                yield f"{path}:{node.lineno}: imports {alias.name}"
    if path.startswith("server/") and path not in TRUSTED:
        yield from (f"{path}:{line}: uses {name}" for line, name in _kernel_uses(tree, package))


def _kernel_uses(tree: ast.AST, package: str) -> Iterator[tuple[int, str]]:
    """Yield the uses of kernel code that the wiring has not handed over. Such code takes the whole store from any
    request, so that creating an ``Area`` or a route group would be enough to read it."""
    aliases = [alias for node in ast.walk(tree) for alias in _imports(node, package, _UNSHARED_MODULES)]
    names = {alias.asname or alias.name.partition(".")[0] for alias in aliases}
    if "*" in names:
        yield 1, "*"
    for node in ast.walk(tree):
        for field in {"annotation", "returns"}.intersection(node._fields):
            setattr(node, field, None)
    for node in ast.walk(tree):
        if isinstance(node, ast.Name) and node.id in names:
            yield node.lineno, node.id
        elif isinstance(node, ast.Attribute) and node.attr in PRIVATE_ATTRIBUTES:
            yield node.lineno, node.attr


def _defines_routes(node: ast.AST) -> bool:
    calls = [decorator for decorator in getattr(node, "decorator_list", ()) if isinstance(decorator, ast.Call)]
    return any(ast.unparse(call.func).rpartition(".")[2] in _ROUTE_DECORATORS for call in calls)


def _imports(node: ast.AST, package: str, modules: set[str]) -> Iterator[ast.alias]:
    if isinstance(node, ast.Import):
        yield from (alias for alias in node.names if alias.name in modules)
    elif isinstance(node, ast.ImportFrom):
        module = resolve_name("." * node.level + (node.module or ""), package)
        for alias in node.names:
            if f"{module}.{alias.name}" in modules or (module in modules and alias.name not in PUBLIC_NAMES):
                yield alias


class KernelContract(Contract):
    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        # The graph has no imported names, so it only selects the files to parse.
        importers = {name for module in _PRIVILEGED_MODULES for name in graph.find_modules_that_directly_import(module)}
        candidates = TRUSTED.union(map(_path, importers), files(["server/"]))
        paths = sorted(path for path in candidates if not path.startswith("tests/"))
        errors = [error for path in paths for error in violations(path, (ROOT / path).read_text())]
        return ContractCheck(kept=not errors, metadata={"errors": errors})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for error in check.metadata["errors"]:
            output.print_error(error, bold=False)
        output.print_error("Use an Area or a narrow service, or add the module to a part in server/kernel.toml.")


def _path(module: str) -> str:
    path = Path(*module.split(".")[1:])
    return str(path / "__init__.py" if (ROOT / path).is_dir() else path.with_suffix(".py"))
