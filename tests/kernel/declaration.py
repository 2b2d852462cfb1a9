"""Reads server/kernel.toml. Every path in this module is relative to the repository root."""

import re
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parents[2]
DECLARATION = tomllib.loads((ROOT / "server" / "kernel.toml").read_text())


def expand(pattern: str) -> list[str]:
    """Expand the braces in a pattern, which has at most one pair."""
    match = re.fullmatch(r"(.*)\{(.*)\}(.*)", pattern)
    return [match[1] + name + match[3] for name in match[2].split(",")] if match else [pattern]


def files(patterns: Iterable[str], directory: Path = ROOT, glob: str = "*.py") -> list[str]:
    """Return the files that the patterns name. Raises for a missing one, so that a renamed module cannot drop out."""
    paths = []
    for name in (name for pattern in patterns for name in expand(pattern)):
        matches = sorted(directory.glob(f"{name}**/{glob}" if name.endswith("/") else name))
        if not matches:
            raise FileNotFoundError(f"server/kernel.toml names {name}, which is not in {directory}")
        paths += [str(path.relative_to(ROOT)) for path in matches]
    return paths


def module_name(path: str, package: str = "caveau") -> str:
    return f"{package}/{path}".removesuffix(".py").removesuffix("/__init__").replace("/", ".")


class Target(NamedTuple):
    """Modules with their tests."""

    modules: list[str]
    tests: list[str]


def _target(table: dict[str, Any]) -> Target:
    tests = files(table["tests"], ROOT / "tests", "test_*.py")
    return Target(files(table["modules"]), tests)


PARTS = [_target(part) for part in DECLARATION["part"]]
KERNEL = {module for part in PARTS for module in part.modules}
PRIVILEGED = set(files(DECLARATION["boundary"]["privileged"]))
SHARED = set(files(DECLARATION["boundary"]["shared"]))
PRIVATE_ATTRIBUTES = set(DECLARATION["boundary"]["private_attributes"])
PUBLIC_NAMES = set(DECLARATION["boundary"]["public_names"])
TRUSTED = {path for path in files(DECLARATION["boundary"]["trusted"]) if not path.endswith("routes.py")} - KERNEL

_ALSO_COVERED = _target(DECLARATION["coverage"])
COVERED = KERNEL.difference(files(DECLARATION["coverage"]["pending"])).union(_ALSO_COVERED.modules)
MEASURED_TESTS = {test for target in (*PARTS, _ALSO_COVERED) for test in target.tests}


def counts_for_coverage(test: Any) -> bool:
    """Return whether a pytest item counts for the kernel's branch coverage."""
    if test.get_closest_marker("slow") or test.get_closest_marker("long"):
        return False
    is_random = getattr(getattr(test, "obj", None), "is_hypothesis_test", False)
    return not is_random and test.nodeid.partition("::")[0] in MEASURED_TESTS
