"""Validates the documentation's manifests against the Kubernetes schemas or the fields of custom resources."""

import re
from pathlib import Path
from typing import Any

import caveau
import jsonschema_rs
import pytest
import yaml
from caveau.tests.support.kubernetes_schemas import validation_errors as problems
from caveau.tests.support.kubernetes_schemas import versions

DOCS = Path(caveau.__file__).parent / "docs"
PAGES = sorted(DOCS.rglob("*.md"))
CUSTOM = yaml.safe_load((Path(__file__).parent / "custom_resources.yaml").read_text())
CSI_OBJECT_FIELDS = [{"objectName!": "string", "secretPath!": "string", "secretKey": "string", "method": "string"}]


def blocks(language: str, page: Path) -> list[str]:
    """Return the contents of the page's fenced code blocks in this language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", page.read_text(), re.S | re.M)


def manifests(page: Path) -> list[dict[str, Any]]:
    texts = [text for text in blocks("yaml", page) if text.startswith("apiVersion:")]
    return [manifest for text in texts for manifest in yaml.safe_load_all(text)]


def schema(fields: Any) -> dict[str, Any]:
    """Build a JSON schema from the short form in custom_resources.yaml."""
    if isinstance(fields, list):
        return {"type": "array", "items": schema(fields[0])}
    if fields == "map":
        return {"type": "object", "additionalProperties": {"type": "string"}}
    if isinstance(fields, str):
        scalar_types = ("string", "boolean", "integer")
        return {"type": fields} if fields in scalar_types else {"enum": fields.split("|")}
    return {
        "type": "object",
        "additionalProperties": False,
        "properties": {name.rstrip("!"): schema(value) for name, value in fields.items()},
        "required": [name[:-1] for name in fields if name.endswith("!")],
    }


def validation_errors(value: Any, fields: Any) -> list[str]:
    """Validate ``value`` against the short-form schema ``fields`` and return the errors."""
    errors = jsonschema_rs.validator_for(schema(fields)).iter_errors(value)
    return [f"{'.'.join(map(str, error.instance_path))}: {error.message}" for error in errors]


@pytest.mark.parametrize("page", [page for page in PAGES if manifests(page)], ids=lambda page: page.stem)
def test_manifests_are_valid(page):
    for manifest in manifests(page):
        fields = CUSTOM.get(f"{manifest['apiVersion']} {manifest['kind']}")
        if fields is None:
            assert problems(manifest, versions()[-1]) == []
        elif manifest["kind"] == "ksops":
            assert validation_errors({"files": manifest["files"]}, fields) == []
        else:
            assert set(manifest) == {"apiVersion", "kind", "metadata", "spec"}
            assert validation_errors(manifest["spec"], fields) == []


def test_every_client_in_kubernetes_has_a_manifest():
    page = DOCS / "kubernetes.md"
    kinds = {manifest["kind"] for manifest in manifests(page)}
    assert kinds >= {"Deployment", "VaultStaticSecret", "SecretProviderClass", "ExternalSecret", "Issuer"}
    (provider_class,) = [manifest for manifest in manifests(page) if manifest["kind"] == "SecretProviderClass"]
    assert validation_errors(yaml.safe_load(provider_class["spec"]["parameters"]["objects"]), CSI_OBJECT_FIELDS) == []


def test_a_manifest_with_a_mistake_is_found():
    fields = CUSTOM["cert-manager.io/v1 Certificate"]
    assert validation_errors({"secretName": "a", "issuerRef": {"name": "b"}}, fields) == []
    assert len(validation_errors({"secretname": "a", "issuerRef": {}}, fields)) == 3
