"""The model exercises every kind of credential, and every route that changes access, unless it is exempted here."""

import re
from contextlib import closing

import pytest
from caveau.tests.access_model import manual
from caveau.tests.access_model.client import Client
from caveau.tests.access_model.operations import OPERATIONS
from caveau.tests.access_model.search import Search
from caveau.tests.access_model.themes import COMMON, THEMES, UNDOING

_IN_SCOPE = re.compile(
    r"delete .*"
    r"|.*(revoke|destroy|disable|merge|restore|remount|move|delete|tidy|lock|recover|rewrap|logout|role-id|replace).*"
    r"|.* (identity/|auth/(token|userpass)/|sys/(grants|mfa|copy|auth|mounts|events/webhooks|config/address)).*"
)
"""The routes that delete, disable, rename, merge, restore or revoke, or that change identities, grants or factors."""
_METHODS = {"post": "update", "patch": "patch", "delete": "delete"}
_MAX_RUNS = 900

EXERCISED = (
    r"update auth/token/(create(/{role_name}|-orphan)?|renew-self|revoke(-accessor|-orphan|-self)?)",
    r"update auth/userpass/(login/{username}|users/{username}(/password|/policies|/change-password)?)",
    r"delete auth/userpass/users/{username}",
    r"update identity/(user|entity-alias|group|entity/merge|entity/batch-delete|self/sessions/revoke)",
    r"(update|delete) identity/(entity|entity-alias|group)/id/{id}",
    r"update identity/entity/id/{id}/(lost-phone|offboard|reset-password|sessions/revoke)",
    r"delete identity/entity/id/{id}/invitation",
    r"update identity/invitation/(accept|passkey-options)",
    r"update identity/machine(/{name}/(join-code|remove|tune))?",
    r"update identity/machine-certificate/(check|issue)",
    r"(update|delete) identity/certificate-name/{name}",
    r"update identity/passkey/(challenge|login)",
    r"(update|delete) identity/mfa/login-enforcement/{name}",
    r"update identity/mfa/(login-enrollment|require|method/totp/(generate|admin-generate|admin-destroy))",
    r"update identity/mfa/self/(generate|enable|disable|recovery-codes)",
    r"update identity/mfa/self/passkeys/(challenge|options|add|remove|require)",
    r"update identity/oidc/provider/{name}/(authorize|token)",
    r"(update|patch|delete) sys/grants/(entity|group)/id/{id}",
    r"update sys/(move|copy|remount|mfa/validate|deletions/{id}/restore|mounts/{path}/tune)",
    r"(update|delete) sys/config/address",
    r"delete sys/(auth|mounts)/{path}",
    r"(update|delete) sys/events/webhooks/{name}",
    r"update identity/(group-alias|oidc/browser/logout)",
    r"delete (sys/(deletions/{id}|namespaces/{path}|policies/acl/{name})|auth/cert/certs/{name})",
    r"update sys/namespaces/api-lock/(un)?lock/{path}",
    r"update sys/leases/revoke(-(force|prefix)/{prefix})?",
    r"delete auth/approle/role/{role_name}",
    r"update auth/approle/role/{role_name}/role-id",
    r"(update|delete) auth/approle/role/{role_name}/secret-id(-accessor)?/destroy",
    r"update pki/(revoke|revoke-with-key|issuer/{issuer_ref}/revoke)",
    r"delete pki/(root|issuer/{issuer_ref})",
    r"delete secret/(metadata|deleted)/{path}",
    r"update secret/restore/{path}",
)
REFUSED = (r"update sys/wrapping/rewrap",)
"""The model tries these, and the server must refuse what it tries."""
EXEMPT = {
    "Changes nothing.": (
        r"update auth/token/lookup.*",
        r"update identity/(lookup/.*|invitation/lookup|machine/{name}/manifests)",
        r"update identity/oidc/(introspect|provider/{name}/(userinfo|.*/check))",
    ),
    "Is another spelling of a route that the model exercises.": (
        r".* identity/(alias|persona).*",
        r".* (identity|sys/grants)/(entity|group)/name/{name}",
        r"update identity/entity",
        r"update auth/token/renew(-accessor)?",
        r"update sys/(revoke.*|leases/revoke/{url_lease_id}|namespaces/api-lock/(un)?lock)",
        r"delete sys/policy/{name}",
        r"update pki/.*acme/revoke-cert",
    ),
    "Is configuration for administrators, which no rule restricts.": (
        r".* auth/token/(roles/.*|tidy)",
        r".* identity/oidc/(assignment|client|config|key|role|scope)(/.*)?",
        r".* identity/oidc/provider/{name}",
        r".* identity/passkey/config",
        r"update sys/(auth/{path}(/tune)?|mounts/{path})",
    ),
    "Changes only the reports of machines, which give no access.": (r"update identity/machine-report",),
    "Needs a push provider.": (r".* identity/mfa/method/(duo|okta|pingid).*",),
    "Decides only which groups the next login joins: see test_suspended_groups.py.": (
        r".* identity/group-alias/id/{id}",
    ),
    "Changes only future logins or certificates, as in Vault. What has been issued stays valid.": (
        r"delete auth/approle/role/{role_name}/(bind|bound|period|policies|secret-id-(bound|num|ttl)|token).*",
        r"delete auth/(cert/crls|jwt/(cel/)?role|kubernetes/role)/{name}",
        r"delete pki/(cel/roles/{name}|roles/{name}|eab/{key_id}|key/{key_ref})",
        r"update pki/root/replace",
        r"update sys/locked-users/.*",
    ),
    "Removes only what has expired.": (r"update (auth/approle|pki|sys/leases)/.*tidy.*",),
    "Changes only data, and not who may use it.": (
        r".* secret/(data|delete|destroy|undelete)/{path}",
        r"delete cubbyhole/{path}",
    ),
    "Revokes one wrapping token, which nothing else depends on.": (r"update sys/self/links/revoke",),
    "Operates the server, its keys or its cluster. tests/life_model and the tests of each feature cover these.": (
        r".* sys/(storage|rekey|rotate|generate-root|raw|intents|clock).*",
        r"delete sys/(audit|config/(auditing|cors|ui)|external-keys|loggers|plugins|problems|quotas).*",
        r"delete sys/policies/password/{name}",
    ),
    "Ends a run, after which the ledger is not used: see endings.py.": (r"update sys/lockdown",),
    "Defines an MFA method. The model changes the enforcements, which decide who needs one.": (
        r".* identity/mfa/method/totp(/{method_id})?",
    ),
    "Only revokes refresh tokens. The session ends with auth/token/revoke-self.": (
        r"update identity/oidc/provider/{name}/logout",
    ),
}
EXEMPT_CREDENTIALS = {
    manual.RAFT_JOIN_TOKEN: "It needs Raft storage. test_credentials.py crosses it with every event.",
    manual.ID_TOKEN: "Its recipient verifies it, and nothing revokes it.",
    manual.FUTURE_FACTOR: "It is a passkey. events.py applies this row to it while its user has no 2FA.",
}


def _routes(client):
    """Return the methods and path templates in scope, from the OpenAPI document."""
    paths = client.root("read", "sys/internal/specs/openapi").data["paths"]
    routes = (f"{_METHODS[method]} {path[1:]}" for path in paths for method in paths[path] if method in _METHODS)
    return set(filter(_IN_SCOPE.fullmatch, routes))


def _route_of(request, routes):
    """Return the most literal route that matches a request."""
    request = re.sub(r" auth/(other|moved)/", " auth/userpass/", request)
    request = re.sub(r" (devices|parent)/", " pki/", request)
    patterns = {route: re.sub(r"{\w+}", "[^/]+", re.sub(r"{(path|prefix)}$", ".+", route)) for route in routes}
    matching = [route for route, pattern in patterns.items() if re.fullmatch(pattern, request)]
    return min(matching, key=lambda route: (route.count("{"), -len(route)), default=None)


def _matching(patterns, routes):
    return {route for route in routes for pattern in patterns if re.fullmatch(pattern, route)}


@pytest.fixture(scope="module")
def routes():
    with closing(Client()) as client:
        for kind in ("userpass", "approle", "cert", "jwt", "kubernetes"):
            client.root("update", f"sys/auth/{kind}", type=kind)
        for path, kind in {"pki": "pki", "secret": "kv-v2"}.items():
            client.root("update", f"sys/mounts/{path}", type=kind)
        return _routes(client)


def test_each_route_is_exercised_or_exempt(routes):
    patterns = [*EXERCISED, *REFUSED, *(pattern for patterns in EXEMPT.values() for pattern in patterns)]
    assert not routes - _matching(patterns, routes), "add an operation, or an exemption with a reason"
    assert not [pattern for pattern in patterns if not _matching([pattern], routes)]


def test_each_operation_belongs_to_a_theme():
    names = " ".join([COMMON, UNDOING, *(f"{theme.opening} {theme.operations}" for theme in THEMES.values())])
    assert set(names.split()) == OPERATIONS.keys()


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_the_model_uses_each_exercised_route_and_obtains_each_kind_of_credential(routes):
    search, missing = Search(), _matching(EXERCISED, routes) | {*manual.ROWS} - EXEMPT_CREDENTIALS.keys()
    for number in range(_MAX_RUNS):
        search.explore("routes", number)
        missing -= {_route_of(request, routes) for request in search.accepted} | search.rows
        search.accepted.clear()
        if not missing:
            break
    assert not missing
