"""The routes with ``not_in_vault`` are those that the OpenAPI document of Vault's community edition lacks."""

import re

import requests
from caveau.framework import Context
from caveau.server.access.logins.token_auth import TokenAuth
from caveau.server.mounts import plugins
from caveau.server.wiring.engines import IdentityEngine, System
from caveau.tests.differential import leniency
from caveau.tests.support.peers import vault_server

ENGINES = "aws azure consul database gcp kubernetes kv ldap nomad pki rabbitmq ssh totp transit"
METHODS = "approle aws azure cert gcp github jwt kubernetes ldap okta radius userpass"
ENTERPRISE_ONLY = re.compile(r"sys/(control-group/|namespaces|quotas/lease-count|storage/raft/snapshot-auto/)")
"""The document has these routes, but they return 404 with "enterprise-only feature"."""
UNDOCUMENTED = re.compile(
    r"sys/(events/subscribe/\{|raw|seal-backend-status)"
    r"|sys/storage/raft/(autopilot/|bootstrap/|(configuration|join|remove-peer|snapshot|snapshot-force)$)"  # needs Raft
    r"|sys/pprof/|pki/cert/ca|auth/aws/(config/)?tidy/|auth/github/map/"  # documented with other templates
    r"|pki/.*acme/(new-nonce|\{resource)|secret/\{path"  # HEAD, and the responses for unknown paths
)
"""Vault serves these routes, although its document does not show them."""


def _shape(path):
    return re.sub(r"\{[^}]+\}", "{}", path).strip("/")


def _operations_of_vault():
    with vault_server() as vault, requests.Session() as session:
        session.headers["X-Vault-Token"] = vault.token
        for table, names in (("mounts", ENGINES), ("auth", METHODS)):
            for name in names.split():
                session.post(f"{vault.address}/v1/sys/{table}/{name}", json={"type": name}).raise_for_status()
        return sorted(set(operations_in(session.get(f"{vault.address}/v1/sys/internal/specs/openapi").json())))


def operations_in(document):
    for path, item in document["paths"].items():
        for verb in item.keys() & {"get", "post", "patch", "delete"}:
            listing = next((each for each in item[verb].get("parameters", []) if each["name"] == "list"), None)
            if listing:
                yield f"list {_shape(path)}"
            if not (listing and listing.get("required")):
                yield f"{ {'get': 'read', 'post': 'update'}.get(verb, verb) } {_shape(path)}"


def _engines():
    yield from (("sys", System), ("identity", IdentityEngine), ("auth/token", TokenAuth))
    yield "secret", plugins.load("secret", "kv")(Context(options={"version": "2"}))
    yield from ((name, plugins.load("secret", name)(Context())) for name in ENGINES.split())
    yield from ((f"auth/{name}", plugins.load("auth", name)(Context())) for name in METHODS.split())


def test_the_marks_match_the_document_of_vault():
    if leniency.IS_RECORDING:
        leniency.record("operations", _operations_of_vault())
    documented, wrong = set(leniency.recorded()["operations"]), []
    for mount, engine in _engines():
        for route in engine.routes:
            path = f"{mount}/{route.template}"
            is_documented = any(f"{route.op} {_shape(f'{mount}/{each}')}" in documented for each in route.shapes())
            is_served = route.op != "scan" and (is_documented or UNDOCUMENTED.match(path))
            if route.not_in_vault == bool(is_served and not ENTERPRISE_ONLY.match(path)):
                wrong.append(f"{route.op} {path}: not_in_vault must be {not route.not_in_vault}")
    assert wrong == []
