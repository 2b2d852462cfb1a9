"""The model exercises every route that changes identity, grants or factors, unless the route is exempted here."""

from __future__ import annotations

import re
from contextlib import closing
from random import Random

import pytest
from caveau.tests.access_model.client import Client
from caveau.tests.access_model.operations import OPERATIONS
from caveau.tests.access_model.run import Run

_IN_SCOPE = re.compile(
    r"identity/|auth/(token|userpass)/|sys/(grants|mfa|move|copy|remount|deletions|auth|mounts|events/webhooks)"
    r"|sys/config/address"
)
_METHODS = {"post": "update", "patch": "patch", "delete": "delete"}
_MAX_RUNS = 300

EXERCISED = (
    r"update auth/token/(create(/{role_name})?|renew-self|revoke(-accessor|-orphan|-self)?)",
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
)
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
    ),
    "Is configuration for administrators, which no rule restricts.": (
        r".* auth/token/(roles/.*|tidy)",
        r".* identity/oidc/(assignment|client|config|key|role|scope)(/.*)?",
        r".* identity/oidc/provider/{name}",
        r".* identity/passkey/config",
        r"update sys/(auth/{path}(/tune)?|mounts/{path})",
    ),
    "Creates a token without an entity, which the rules do not tie to a user.": (r"update auth/token/create-orphan",),
    "Changes only the reports of machines, which give no access.": (r"update identity/machine-report",),
    "Removes only data that no request can use.": (r"delete sys/deletions/{id}",),
    "Needs another service: a directory or a push provider.": (
        r".* identity/group-alias.*",
        r".* identity/mfa/method/(duo|okta|pingid).*",
    ),
    "Defines an MFA method. The model changes the enforcements, which decide who needs one.": (
        r".* identity/mfa/method/totp(/{method_id})?",
    ),
    "Only revokes refresh tokens. The session ends with auth/token/revoke-self.": (
        r"update identity/oidc/provider/{name}/logout",
    ),
    "Only revokes the cookies of protected applications, which are no tokens.": (
        r"update identity/oidc/browser/logout",
    ),
}


def _routes(client):
    """Return the methods and path templates in scope, from the OpenAPI document."""
    paths = client.root("read", "sys/internal/specs/openapi").data["paths"]
    return {
        f"{_METHODS[method]} {path[1:]}"
        for path, operations in paths.items()
        for method in operations
        if method in _METHODS and _IN_SCOPE.match(path[1:])
    }


def _route_of(request, routes):
    """Return the most literal route that matches a request."""
    request = re.sub(r" auth/(other|moved)/", " auth/userpass/", request)
    matching = [route for route in routes if re.fullmatch(re.sub(r"{\w+}", "[^/]+", route), request)]
    return min(matching, key=lambda route: route.count("{"), default=None)


def _matching(patterns, routes):
    return {route for route in routes for pattern in patterns if re.fullmatch(pattern, route)}


@pytest.fixture(scope="module")
def routes():
    with closing(Client()) as client:
        client.root("update", "sys/auth/userpass", type="userpass")
        return _routes(client)


def test_each_route_is_exercised_or_exempt(routes):
    exempt = [pattern for patterns in EXEMPT.values() for pattern in patterns]
    assert not routes - _matching([*EXERCISED, *exempt], routes), "add an operation, or an exemption with a reason"
    assert not [pattern for pattern in (*EXERCISED, *exempt) if not _matching([pattern], routes)]


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_the_server_accepts_a_request_for_each_exercised_route(routes):
    missing = _matching(EXERCISED, routes)
    for seed in range(_MAX_RUNS):
        random = Random(seed)
        with closing(Run.populated(random)) as run:
            for operation in [
                *["grant"] * 10,
                *random.sample(list(OPERATIONS), len(OPERATIONS)),
            ]:  # It has many routes.
                run.perform(operation, random=random, probe=False)
            missing -= {_route_of(request, routes) for request in run.accepted}
        if not missing:
            break
    assert not missing
