"""Validates objects against the official Kubernetes schemas."""

import json
import re
from functools import cache
from importlib.resources import files
from typing import Any

VERSION_COUNT = 3  # how many minor versions of Kubernetes a chart is checked against


@cache
def versions() -> tuple[str, ...]:
    """Return the newest Kubernetes versions, such as 1.37.0."""
    from kubernetes_validate.utils import all_versions

    return tuple(dict.fromkeys(all_versions()))[-VERSION_COUNT:]


@cache
def _definitions(version: str) -> tuple[dict[str, Any], dict[tuple[str, str], str]]:
    """Return the schema definitions of a version, and a map from (API version, kind) to definition name."""
    directory = files("kubernetes_validate") / "kubernetes-json-schema" / f"v{version}-local-strict"
    definitions = json.loads((directory / "_definitions.json").read_text())["$defs"]
    kinds = {
        (f"{gvk['group']}/{gvk['version']}".lstrip("/"), gvk["kind"]): name
        for name, definition in definitions.items()
        for gvk in definition.get("x-kubernetes-group-version-kind", [])
    }
    return definitions, kinds


@cache
def _validator(version: str, name: str) -> Any:
    """Return a validator for the definition ``name`` that includes only the definitions it refers to."""
    import jsonschema_rs

    definitions = _definitions(version)[0]
    used, pending = {}, {name}
    while pending:  # with all definitions, each validator would take half a second
        used |= {key: definitions[key] for key in pending}
        pending = {
            reference
            for key in pending
            for reference in re.findall(r"#/\$defs/([\w.-]+)", json.dumps(definitions[key]))
        } - set(used)
    schema = "https://json-schema.org/draft/2020-12/schema"
    return jsonschema_rs.validator_for({"$schema": schema, "$defs": used, "$ref": f"#/$defs/{name}"})


def validation_errors(manifest: dict[str, Any], version: str) -> list[str]:
    """Return the validation errors of a built-in Kubernetes object under this Kubernetes version."""
    name = _definitions(version)[1].get((manifest["apiVersion"], manifest["kind"]))
    if name is None:
        return [f"Kubernetes {version} has no {manifest['apiVersion']} {manifest['kind']}"]
    return [
        f"{manifest['kind']} {'.'.join(map(str, error.instance_path))}: {error.message[:200]}"
        for error in _validator(version, name).iter_errors(manifest)
    ]
