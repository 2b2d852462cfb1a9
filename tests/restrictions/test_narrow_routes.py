"""A policy that was written for one of Vault's routes must not allow more because ours has more fields.

Each field that only Caveau accepts on a route is on the object's main route, is harmless, or needs the permission of
the main route. Any other fails this test.
"""

import re
from fnmatch import fnmatchcase

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server, vault_server

pytestmark = [pytest.mark.peer, pytest.mark.slow]

ENGINES = "aws azure consul database gcp kubernetes kv ldap nomad pki rabbitmq ssh totp transit"
AUTH_METHODS = "approle aws azure cert gcp github jwt kubernetes ldap okta radius userpass"
MAIN_ROUTES = """
    auth/*/config auth/*/role/{} auth/cert/certs/{} auth/userpass/users/{}
    */config */config/{} */role/{} */roles/{} */static-role/{} */static-roles/{}
    identity/alias identity/alias/id/{} identity/mfa/login-enforcement/{} identity/oidc/client/{}
    pki/config/acme pki/config/auto-tidy pki/config/crl pki/tidy rabbitmq/config/connection secret/metadata/{}
    ssh/config/ca sys/auth/{}/tune sys/config/cors sys/mounts/{}/tune sys/namespaces/{} sys/plugins/catalog/{}
    sys/plugins/catalog/{}/{} sys/policies/acl/{} sys/policy/{} sys/quotas/lease-count/{}
    sys/storage/raft/snapshot-auto/config/{} transit/keys/{} transit/keys/{}/import
"""
"""The routes that define an object. ``*`` is one segment."""
HARMLESS = {
    "It is another name of the route's own field": {
        "auth/approle/role/{}/*": "bound_cidr_list secret_id_bound_cidrs",
        "pki/*": "certificate pem_bundle",
        "sys/*": "url_lease_id",
    },
    "It is a part of the path, which Vault's document omits here": {
        "*": "name path role issuer_ref method_id urlalgorithm urlbytes source",
    },
    "Vault's edition has no such feature, or its document omits the field": {
        "sys/control-group/*": "accessor",
        "sys/generate-root*": "otp",
        "sys/namespaces/api-lock/*": "unlock_key",
    },
    "It is a parameter of OpenID Connect": {
        "auth/jwt/oidc/callback": "confirmation error error_description error_uri iss",
        "identity/oidc/provider/{}/authorize": "acr_values claims claims_locales confirmed display id_token_hint "
        "login_challenge login_hint prompt registration request request_uri response_mode ui_locales",
        "identity/oidc/provider/{}/token": "refresh_token scope",
    },
    "The route changes the flag anyway, and it only causes a prompt": {
        "auth/userpass/users/{}/password": "must_change_password"
    },
    "It proves the current factor, or chooses a key that the caller would otherwise receive": {
        "identity/mfa/method/totp/*": "code confirm current_code current_passkey key"
    },
    "The policies must also allow the resulting member_entity_ids": {
        "identity/group*": "add_member_entity_ids remove_member_entity_ids"
    },
    "It only turns a warning into an error": {"identity/entity*": "unique_email", "identity/persona*": "unique_email"},
    "It only keeps the old key shares valid for longer": {"sys/rekey*": "verify_delivery"},
    "It shapes the caller's own result": {
        "pki/*": "pkcs12_encoder pkcs12_password key_type key_bits key_ref use_pss basic_constraints_valid_for_non_ca "
        "ext_key_usage ext_key_usage_oids exclude_urls",
        "transit/datakey/*": "associated_data",
    },
    "The role's not_before_bound limits it, as in OpenBao": {"pki/*": "not_before"},
    "The key must have been granted to the mount": {"pki/*": "external_key_ref", "transit/*": "external_key_ref"},
}
GUARDED = {
    "auth/userpass/users/{}/policies": ("auth/userpass/users/{}", {"password": "secret"}),
    "identity/persona": ("identity/entity/id/{}", {}),
    "identity/persona/id/{}": ("identity/entity/id/{}", {}),
}
"""For each narrow route whose extra fields can widen access: the main route, and what a new object needs."""


def accepted_fields(api):
    """Return the schema of each field that a POST request can have, by path. ``{}`` stands for any name."""
    for kind, names in (("mounts", ENGINES), ("auth", AUTH_METHODS)):
        for name in names.split():
            api.write(f"sys/{kind}/{name}", {"type": name})
    document, fields = api.require("GET", "sys/internal/specs/openapi").body, {}
    for path, item in document["paths"].items():
        if "post" in item:
            schema = (
                item["post"].get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
            )
            schema = document["components"]["schemas"].get(schema.get("$ref", "").rpartition("/")[2], schema)
            in_path = {parameter["name"]: {} for parameter in item.get("parameters", ())}
            fields[re.sub(r"\{.*?\}", "{}", path[1:])] = in_path | schema.get("properties", {})
    return fields


def is_main_route(path):
    return any(fnmatchcase(path, each) and path.count("/") == each.count("/") for each in MAIN_ROUTES.split())


def is_harmless(path, name):
    groups = (group for by_path in HARMLESS.values() for group in by_path.items())
    return any(fnmatchcase(path, pattern) and name in names.split() for pattern, names in groups)


@pytest.fixture(scope="module")
def api():
    with caveau_server() as server:
        yield Api(server)


@pytest.fixture(scope="module")
def extra_fields(api):
    """The fields of narrow routes that Vault lacks and that are not harmless, with their schemas."""
    with vault_server() as server:
        vaults = accepted_fields(Api(server))
    extras = {
        path: {
            name: schema for name, schema in fields.items() if name not in vaults[path] and not is_harmless(path, name)
        }
        for path, fields in accepted_fields(api).items()
        if path in vaults and not is_main_route(path)
    }
    return {path: fields for path, fields in extras.items() if fields}


def test_every_extra_field_is_harmless_or_guarded(extra_fields):
    assert {path: sorted(fields) for path, fields in extra_fields.items() if path not in GUARDED} == {}


def new_value(name, schema):
    by_type = {"boolean": True, "array": ["192.0.2.0/24"], "object": {"a": "b"}}
    return "batch" if name == "token_type" else by_type.get(schema["type"], 60)


@pytest.mark.parametrize("route", GUARDED)
def test_an_extra_field_needs_the_permission_of_the_main_route(api, extra_fields, route):
    main_route, required = GUARDED[route]
    api.policy("narrow", {route.replace("{}", "+"): ["update"]})
    api.policy("main", {main_route.replace("{}", "+"): ["update"]})
    narrow, both = api.token("narrow"), api.token("narrow", "main")
    changed = []
    for name, schema in extra_fields[route].items():
        id_ = api.write("identity/entity").data["id"]  # It is also a new username.
        api.write(main := main_route.format(id_), required)
        body = {name: new_value(name, schema)} | ({} if "{}" in route else {"id": id_})
        before = api.read(main)[name]
        reply = api.call("POST", route.format(id_), body, narrow)
        if reply.status != 403 or api.read(main)[name] != before:
            changed.append(name)
        api.write(route.format(id_), body, both)
        assert api.read(main)[name] != before
    assert not changed, f"without permission for {main_route}, the route accepts {changed}"
