"""Reads which tests verify each security guarantee and each advisory, for the checks and for the site's appendices."""

import ast
import tomllib
from pathlib import Path
from typing import Any

TESTS = Path(__file__).parents[1]
THREATS: list[dict[str, Any]] = tomllib.loads((TESTS / "docs/guarantees.toml").read_text())["threat"]
AREAS: list[dict[str, Any]] = tomllib.loads((TESTS / "docs/advisories.toml").read_text())["area"]


def advisory_tests() -> dict[str, set[str]]:
    """Return the tests that have an ``advisory`` marker, as ``FILE::TEST``, keyed by the advisory's ID."""
    marked: dict[str, set[str]] = {}
    for path in TESTS.rglob("test_*.py"):
        source = path.read_text()
        for test in ast.walk(ast.parse(source)) if "mark.advisory" in source else ():
            if not isinstance(test, ast.FunctionDef | ast.AsyncFunctionDef):
                continue
            for decorator in test.decorator_list:
                if isinstance(decorator, ast.Call) and ast.unparse(decorator.func) == "pytest.mark.advisory":
                    for advisory in map(ast.literal_eval, decorator.args):
                        marked.setdefault(advisory, set()).add(f"{path.relative_to(TESTS).as_posix()}::{test.name}")
    return marked
