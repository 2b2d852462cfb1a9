#!/usr/bin/env python3
"""Compare the OpenAPI documents of Vault and Caveau, and list the operations that have other IDs or that only Vault
has.

    vault read -format=raw sys/internal/specs/openapi generic_mount_paths=true >vault.json
    scripts/operation_names.py vault.json caveau.json

Both servers need the same mounts. Record the differences in server/mounts/operation_names.txt.
"""

import json
import re
import sys
from pathlib import Path

_METHODS = frozenset({"get", "post", "patch", "delete"})


def operations(file: str) -> dict[tuple[str, str], str]:
    """Return the operation IDs in an OpenAPI file, keyed by (path without parameter names, method)."""
    return {
        (re.sub(r"\{\w+\}", "{}", re.sub(r"\{(\w+)_mount_path\}", r"<\1>", path)), method): item[method]["operationId"]
        for path, item in json.loads(Path(file).read_text())["paths"].items()
        for method in _METHODS & item.keys()
    }


def main(vault: str, caveau: str) -> int:
    theirs, ours = operations(vault), operations(caveau)
    different = [key for key in sorted(theirs) if ours.get(key) != theirs[key]]
    for path, method in different:
        print(f"{method:6} {path}  {theirs[path, method]}  {ours.get((path, method), '(missing)')}")
    print(f"{len(theirs) - len(different)} of {len(theirs)} operations have the same name")
    return bool(different)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
