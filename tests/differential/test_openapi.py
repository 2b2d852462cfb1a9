"""Caveau's OpenAPI document declares everything that OpenBao's does, for every operation that Caveau serves."""

import json
import re
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from caveau.tests.differential.sweep import operations
from caveau.tests.support.peers import Server, bao_server, caveau_server

pytestmark = [pytest.mark.peer, pytest.mark.slow]

# Declarations of OpenBao that Caveau omits: a regular expression for each, with the reason.
_OMITTED = {
    r"/auth/cert/certs/\{name\} post lease integer": "the name that ttl had before Vault 0.7",
    r"/auth/jwt/role/\{name\} post (cel_program object|message string)": "OpenBao mixes the fields of cel/role/ in, which are for its own language",  # noqa: E501
    r"/(secret/metadata/\{path\}|sys/raw(/\{path\})?|auth/approle/role/\{role_name\}/secret-id) (post|patch) (after|limit) \w+": "OpenBao declares the fields of a path for all its operations; these two are of LIST only",  # noqa: E501
    r"/rabbitmq/roles/\{name\} post vhost\w+ string": "they are maps, which clients can also send as JSON text",
    r"/totp/code/\{name\} post (expire_time|generated|period) \w+": "OpenBao also declares what it answers to a read",
    r"/(sys/tools|transit)/random/\{source\} post.*": "what stands alone in this path is a count or a source; it is declared once, as {urlbytes}",  # noqa: E501
}


def _served_paths() -> set[str]:
    """Return the compared paths, as a dev server with its ``secret/`` mount declares them."""
    return {
        path.replace("/kv-v2/", "/secret/") for area, paths in operations().items() if area != "kv-v1" for path in paths
    }


def _declarations(document: dict[str, Any]) -> Iterator[tuple[str, ...]]:
    """Yield the declarations in an OpenAPI document as tuples.

    Each is ``(path, flag)``, ``(path, verb)``, ``(path, verb, query argument)`` or ``(path, verb, field, type)``. List
    paths have a trailing slash in Vault's and Caveau's documents but not in OpenBao's, so it is ignored.
    """
    schemas, served = document.get("components", {}).get("schemas", {}), _served_paths()
    for path, item in document["paths"].items():
        path = path if path in served else path.rstrip("/")
        if path not in served:
            continue
        for flag in ("x-vault-unauthenticated", "x-vault-sudo"):
            if item.get(flag):
                yield path, flag
        for verb in item.keys() & {"get", "post", "patch", "delete"}:
            yield path, verb
            for parameter in item[verb].get("parameters", []):
                yield path, verb, parameter["name"]
            for media in item[verb].get("requestBody", {}).get("content", {}).values():
                schema = media.get("schema", {})
                schema = schemas.get(schema.get("$ref", "").rpartition("/")[2], schema)
                for name, field in schema.get("properties", {}).items():
                    yield path, verb, name, _field_type(field)


def _field_type(field: dict[str, Any]) -> str:
    """Return a field's type. Durations are their own type, being strings in Vault and Caveau but integers in
    OpenBao.
    """
    return "duration" if field.get("format") in ("seconds", "duration") else str(field.get("type"))


def _fetch_declarations(server: Server) -> set[tuple[str, ...]]:
    """Mount the compared engines and auth methods at their default paths, and return the server's declarations."""
    for path in (
        "auth/approle",
        "auth/cert",
        "auth/jwt",
        "auth/kubernetes",
        "auth/userpass",
        "mounts/transit",
        "mounts/database",
        "mounts/kubernetes",
        "mounts/pki",
        "mounts/rabbitmq",
        "mounts/ssh",
        "mounts/totp",
    ):
        body = json.dumps({"type": path.partition("/")[2]}).encode()
        mount = urllib.request.Request(
            f"{server.address}/v1/sys/{path}", body, {"X-Vault-Token": server.token}, method="POST"
        )
        urllib.request.urlopen(mount, timeout=30).close()
    request = urllib.request.Request(
        f"{server.address}/v1/sys/internal/specs/openapi", headers={"X-Vault-Token": server.token}
    )
    with urllib.request.urlopen(request, timeout=30) as response:
        return set(_declarations(json.load(response)))


def test_caveau_declares_what_openbao_declares(record_property: Callable[[str, object], None]) -> None:
    with bao_server() as bao, caveau_server() as caveau:
        theirs, ours = _fetch_declarations(bao), _fetch_declarations(caveau)
    missing = [" ".join(fact) for fact in sorted(theirs - ours)]
    unexplained = [fact for fact in missing if not any(re.fullmatch(row, fact) for row in _OMITTED)]
    unused_rows = [row for row in _OMITTED if not any(re.fullmatch(row, fact) for fact in missing)]
    record_property(
        "report",
        "\n".join([f"{len(theirs) - len(missing)} of the {len(theirs)} facts OpenBao declares; missing:", *missing]),
    )
    assert (unexplained, unused_rows) == ([], [])


def test_openbao_declares_the_operations_of_the_sweep() -> None:
    with bao_server() as bao:
        declared_paths = {fact[0] for fact in _fetch_declarations(bao)}
    assert _served_paths() <= declared_paths
