"""Builds the software bill of materials (CycloneDX 1.6, ECMA-424) of a release from the lock files."""

import json
import re
import sys
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import Any

from packaging.requirements import Requirement

PIN = re.compile(r"^(\w.*?) *\\\n(?: +--hash.*\n)*((?: +#.*\n)*)", re.MULTILINE)
"""A pinned library in a lock file, followed by comments that name its dependents."""


def bill_of_materials(source: Path, version: str) -> dict[str, Any]:
    """Return the CycloneDX document for a version. ``source`` is the directory with the lock files."""
    ui_components = list(read_ui_components(source))
    # the others are optional extras
    needed = {name for name, _, _ in read_lock_file(source / "requirements-server.lock")}
    libraries = list(read_lock_file(source / "requirements-runtime.lock"))
    caveau = build_component("application", "caveau", f"pkg:pypi/caveau@{version}", "Apache-2.0")
    components = [
        build_component("library", name, f"pkg:pypi/{name}@{pinned}", read_license(name))
        | {"scope": "required" if name in needed else "optional"}
        for name, pinned, _ in libraries
    ]
    uses = {entry["name"]: set[str]() for entry in (caveau, *components)}
    for component, (_, _, dependents) in zip(components, libraries, strict=True):
        for dependent in dependents:
            uses[dependent].add(component["bom-ref"])
    uses["caveau"] |= {entry["bom-ref"] for entry in ui_components}
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": caveau},
        "components": components + ui_components,
        "dependencies": [
            {"ref": entry["bom-ref"], "dependsOn": sorted(uses[entry["name"]])} for entry in (caveau, *components)
        ],
    }


def read_license(name: str) -> object:
    """Return the SPDX licence expression of a library, if it is installed and declares one."""
    try:
        return metadata.metadata(name).json.get("license_expression")
    except metadata.PackageNotFoundError:  # an optional library without a wheel for this Python
        print(f"{name} is not installed, so the bill of materials omits its licence.", file=sys.stderr)
        return None


def build_component(kind: str, name: str, purl: str, expression: object) -> dict[str, Any]:
    """Return a CycloneDX component. ``expression`` is its SPDX licence expression, if it declares one."""
    component = {"type": kind, "bom-ref": purl, "name": name, "version": purl.rpartition("@")[2], "purl": purl}
    return component | ({"licenses": [{"expression": expression}]} if expression else {})


def read_lock_file(file: Path) -> Iterator[tuple[str, str, list[str]]]:
    """Yield the name, version and dependents of each library in a lock file, except those for other platforms or Python
    versions.
    """
    for text, comments in PIN.findall(file.read_text()):
        requirement = Requirement(text)
        if requirement.marker is None or requirement.marker.evaluate():
            words = re.sub(r"#|\bvia\b|\(.*?\)|\[.*?\]", "", comments).split()
            yield requirement.name, str(requirement.specifier).removeprefix("=="), words


def read_ui_components(source: Path) -> Iterator[dict[str, Any]]:
    """Yield a component for each npm library that is bundled into the web UI."""
    packages = json.loads((source / "ui" / "package-lock.json").read_text())["packages"]
    for path, package in packages.items():
        if path and not package.get("dev"):
            name = path.rpartition("node_modules/")[2]
            purl = f"pkg:npm/{name.replace('@', '%40')}@{package['version']}"
            yield build_component("library", name, purl, package.get("license"))
