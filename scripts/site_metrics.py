"""Reads the name, type and labels of each of the server's metrics from the calls that record it.

The source is parsed instead of run, because no single server emits every metric.
"""

import ast
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from caveau.framework.problem_kinds import KINDS
from caveau.server.telemetry.exposition import _TIMING_ALIASES

ROOT = Path(__file__).resolve().parents[1]
DESCRIPTIONS_PATH = "tests/docs/metrics.toml"
_PACKAGES = ("auth", "clouds", "common", "engines", "framework", "plugins", "server", "storage")
_METHOD_TYPES = {"timing": "summary", "observe": "summary", "counter": "counter", "count": "counter", "gauge": "gauge"}
_UNKNOWN = "*"
"""Stands for a value that is known only at run time."""
_FORWARDING_MODULES = ("server/problems/problems.py", "server/process/workers/pool.py", "server/sys/base.py")
"""These record metrics that are named elsewhere: in ``KINDS``, in a worker process, or in ``@measured``."""
_ARGUMENTS = {"server/sys/object_counts.py": {"labels": {"cluster", "namespace"}}}
"""The labels that a module receives from its callers."""


class Metric(NamedTuple):
    name: str
    type: str
    labels: frozenset[str] = frozenset()


def described_metrics() -> dict[Metric, str]:
    """Return each metric with its description, under the name and in the order that the descriptions use.

    Raises ValueError unless the source and the descriptions have the same metrics.
    """
    recorded = _recorded_metrics()
    undescribed, described = set(recorded), {}
    for name, description in tomllib.loads((ROOT / DESCRIPTIONS_PATH).read_text()).items():
        matches = {metric for metric in recorded if has_name(metric.name, name)}
        variants = {metric._replace(name=name) for metric in matches}
        if len(variants) != 1:
            raise ValueError(f"{name} must be recorded with one type and set of labels, but the source has {matches}")
        described[variants.pop()] = description
        undescribed -= matches
    if undescribed:
        raise ValueError(f"describe these metrics in {DESCRIPTIONS_PATH}: {undescribed}")
    return described


def has_name(actual: str, documented: str) -> bool:
    """Return whether a name is an instance of a documented one, in which a part in capitals is a placeholder."""
    parts = ("[^.]+" if part.isupper() else re.escape(part) for part in documented.split("."))
    return re.fullmatch(r"\.".join(parts), actual) is not None


def _recorded_metrics() -> set[Metric]:
    metrics = {Metric(kind.metric, "gauge") for kind in KINDS.values() if kind.metric}
    for file in (file for package in _PACKAGES for file in (ROOT / package).rglob("*.py")):
        path, source = file.relative_to(ROOT).as_posix(), file.read_text()
        if not re.search(r"\b_?metrics\b|@measured", source):
            continue
        for metric in _Module(ast.parse(source)).metrics(dict(_ARGUMENTS.get(path, {}))):
            if metric.name == _UNKNOWN and path in _FORWARDING_MODULES:
                continue
            if metric.name == _UNKNOWN or _UNKNOWN in metric.labels:
                raise ValueError(f"{path}: use literals for the name and the label names of {metric}")
            metrics.update(metric._replace(name=name) for name in _TIMING_ALIASES.get(metric.name, (metric.name,)))
    return metrics


class _Module:
    """Finds the calls in a module that record a metric. Follows assignments, and loops over literal tuples."""

    def __init__(self, tree: ast.Module) -> None:
        self._tree = tree
        self._imports: set[str] = set()
        self._counter_sources: set[str] = set()
        for node in ast.walk(tree):
            match node:
                case ast.ImportFrom(module=str(module), names=names) if module.endswith("metrics"):
                    self._imports.update(alias.name for alias in names)
                case ast.Call(func=ast.Attribute(attr="counts"), args=[_, source]):
                    self._counter_sources.add(ast.unparse(source).removeprefix("self."))

    def metrics(self, variables: dict[str, Any]) -> Iterator[Metric]:
        return self._visit(self._tree, variables, "gauge")

    def _visit(self, node: ast.AST, variables: dict[str, Any], value_type: str) -> Iterator[Metric]:
        """``value_type`` is the type of a ``value()``: a counter in a function passed to ``counts``, else a gauge."""
        iterations = [variables]
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.Lambda():
                iterations = [dict(variables)]
                if (ast.unparse(node) if isinstance(node, ast.Lambda) else node.name) in self._counter_sources:
                    value_type = "counter"
            case ast.Assign(targets=[ast.Subscript(value=ast.Name(id=name), slice=key)]):
                if isinstance(variables.get(name), set):
                    variables[name] = variables[name] | {_evaluate(key, variables)}
            case ast.Assign(targets=[target], value=value):
                variables.update(_bind(target, _evaluate(value, variables)))
            case (
                ast.For(target=target, iter=iterable)
                | ast.ListComp(generators=[ast.comprehension(target=target, iter=iterable)])
            ):
                items = _evaluate(iterable, variables)
                items = items if isinstance(items, tuple) and items else (_UNKNOWN,)
                iterations = [variables | _bind(target, item) for item in items]
            case ast.Call():
                yield from self._call(node, variables, value_type)
        for scope in iterations:
            for child in ast.iter_child_nodes(node):
                yield from self._visit(child, scope, value_type)

    def _call(self, call: ast.Call, variables: dict[str, Any], value_type: str) -> Iterator[Metric]:
        match call.func, call.args:
            case ast.Name(id="Timing"), [ast.Call(args=[name]), *_] if "Timing" in self._imports:
                yield Metric(_evaluate(name, variables), "summary")
                return
            case ast.Name(id="measured"), [name]:
                kind = "summary"
            case ast.Name(id="value"), [name, _] if "value" in self._imports:
                kind = value_type
            case ast.Attribute(value=owner, attr=method), [name, *_] if method in _METHOD_TYPES:
                if not ast.unparse(owner).endswith("metrics"):
                    return
                kind = _METHOD_TYPES[method]
            case _:
                return
        labels = ({keyword.arg} if keyword.arg else _evaluate(keyword.value, variables) for keyword in call.keywords)
        yield Metric(_evaluate(name, variables), kind, frozenset().union(*labels))


def _evaluate(node: ast.AST | None, variables: dict[str, Any]) -> Any:
    """Return the value of a string or a tuple, the set of a dictionary's keys, or ``_UNKNOWN``."""
    match node:
        case ast.Constant(value=str(text)):
            return text
        case ast.Name(id=name):
            return variables.get(name, _UNKNOWN)
        case ast.FormattedValue(value=value):
            return _evaluate(value, variables)
        case ast.JoinedStr(values=parts):
            return "".join(str(_evaluate(part, variables)) for part in parts)
        case ast.Tuple(elts=items):
            return tuple(_evaluate(item, variables) for item in items)
        case ast.Dict(keys=keys):
            return {str(_evaluate(key, variables)) for key in keys}
    return _UNKNOWN


def _bind(target: ast.AST, value: Any) -> dict[str, Any]:
    """Return the variables that result from assigning a value to a name or to a tuple of names."""
    if isinstance(target, ast.Tuple):
        values = value if isinstance(value, tuple) else [_UNKNOWN] * len(target.elts)
        return {name.id: item for name, item in zip(target.elts, values, strict=False) if isinstance(name, ast.Name)}
    return {target.id: value} if isinstance(target, ast.Name) else {}
