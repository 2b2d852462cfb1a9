"""A login listener serves only the routes that declare it, also to a root token."""

import re
from functools import partial

import pytest
from caveau.common.errors import CaveauError, PermissionDenied
from caveau.server.access.requests.login_listener import NOT_SERVED
from caveau.server.mounts import plugins
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving

PROVIDER = "identity/oidc/provider/x"
SERVED = {
    *(f"auth/{method}/login/x" for method in ("userpass", "ldap", "okta", "radius")),
    *(f"auth/{method}/oidc/{step}" for method in ("jwt", "oidc") for step in ("auth_url", "callback", "poll")),
    *(f"auth/token/{action}-self" for action in ("lookup", "renew", "revoke")),
    "auth/okta/verify/x",
    "auth/userpass/users/x/change-password",
    *(f"identity/invitation/{step}" for step in ("lookup", "passkey-options", "accept")),
    *(f"identity/passkey/{step}" for step in ("status", "challenge", "login")),
    "identity/mfa/login-enrollment",
    "identity/oidc/browser/logout",
    *(f"identity/mfa/self/{action}" for action in ("status", "generate", "enable", "recovery-codes", "disable")),
    *(f"identity/mfa/self/passkeys{end}" for end in ("", "/challenge", "/options", "/add", "/remove", "/require")),
    *(f"identity/self/{name}" for name in ("applications", "sessions", "sessions/revoke")),
    *(f"{PROVIDER}/{name}" for name in ("authorize", "authorize/check", "logout", "logout/check", "token", "userinfo")),
    *(f"{PROVIDER}/.well-known/{name}" for name in ("keys", "openid-configuration")),
    *(f"identity/oidc/.well-known/{name}/" for name in ("keys", "openid-configuration")),
    *(f"sys/{name}" for name in ("seal-status", "internal/ui/mounts", "capabilities-self", "mfa/validate")),
}
"""Each of these paths faces the internet. Before you add one, check what a root token can do with it."""
ENGINES = (*plugins.installed("secret"), "kv-v2")
AUTH_METHODS = tuple(plugins.installed("auth"))
MOUNTS = {
    f"sys/{table}/{kind}": kind
    for table, kinds in (("mounts", ENGINES), ("auth", AUTH_METHODS))
    for kind in kinds
    if kind not in ("kv", "userpass", "cubbyhole")  # these are enabled already
}
for kind, names in (("secret", plugins.installed("secret")), ("auth", AUTH_METHODS)):
    for name in names:  # Importing reads files, which tests must not do on the event loop.
        plugins.load(kind, name)


@pytest.fixture
async def server():
    server = await Server(raw_storage_endpoint=True).start(("kv",))
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.policy("passwords", 'path "auth/userpass/users/*" { capabilities = ["update"] }')
    for name in ("ann", "bob"):
        await server.call("update", f"auth/userpass/users/{name}", {"password": name, "policies": "passwords"})
    yield server
    await server.core.stop()


async def outside(server, op, path, data=None, token=None, **fields):
    return await server.call(op, path, data, token, login_listener=True, **fields)


async def log_in(server, name):
    return (await outside(server, "update", f"auth/userpass/login/{name}", {"password": name}, "")).auth["client_token"]


async def is_served(server, op, path, token=None, **fields):
    try:
        await outside(server, op, path, token=token, **fields)
    except CaveauError as error:
        return str(error) != NOT_SERVED
    return True


async def every_route(server):
    """Enable ``MOUNTS``, and return an operation and a path for each route of the server."""
    for path, kind in MOUNTS.items():
        await server.call("update", path, {"type": kind})
    requests = [
        (route.op, mount.point + re.sub(r"\{[^}]+\}", "x", route.template).replace("[", "").replace("]", ""))
        for mount in server.tenant.router
        for route in mount.engine.routes
    ]
    assert len(requests) > 1000
    return sorted(requests, key=lambda request: request[1].endswith("revoke-self"))  # That one must be last.


async def test_a_root_token_reaches_only_the_listed_routes(server):
    served = {path for op, path in await every_route(server) if await is_served(server, op, path)}
    assert served == SERVED - {"auth/userpass/users/x/change-password"}  # A root token has no password of its own.


@pytest.mark.parametrize("path", ["kv/a", "missing/a", "auth/missing/login/ann", "sys/missing", "team/kv/a"])
async def test_the_denial_is_the_same_whether_or_not_a_mount_exists(server, path):
    await server.call("update", "sys/namespaces/team")
    assert not await is_served(server, "read", path, "")
    assert not await is_served(server, "read", path, namespace="team/")


async def test_help_and_wrapping_are_not_served(server):
    assert await is_served(server, "read", "auth/token/lookup-self")
    assert not await is_served(server, "help", "auth/token/lookup-self")
    assert not await is_served(server, "read", "sys/internal/ui/mounts", "", wrap_ttl=60)


async def test_a_sealed_server_reports_its_status_but_cannot_be_unsealed(server):
    await server.seal()
    status = (await outside(server, "read", "sys/seal-status")).data
    assert status["sealed"]
    assert status["login_listener"]
    assert "login_listener" not in (await server.call("read", "sys/seal-status")).data
    with pytest.raises(PermissionDenied, match="login listener"):
        await outside(server, "update", "sys/unseal", {"key": server.keys[0]})
    assert server.core.seal.sealed


async def test_only_public_auth_methods_and_the_callers_own_are_listed(server):
    public = {"listing_visibility": "unauth"}
    await server.call("update", "sys/auth/family", {"type": "userpass", "config": public})
    await server.call("update", "sys/mounts/kv/tune", public)
    for token, expected in (("", set()), (server.root, set()), (await log_in(server, "ann"), {"userpass/"})):
        mounts = (await outside(server, "read", "sys/internal/ui/mounts", token=token)).data
        assert (mounts["secret"], set(mounts["auth"])) == ({}, {"family/", *expected})


async def test_only_the_callers_own_password_can_be_changed(server):
    path, change = "auth/userpass/users/bob/change-password", {"password": "bob", "new_password": "changed"}
    for token in (server.root, await log_in(server, "ann")):
        with pytest.raises(PermissionDenied, match="login listener"):
            await outside(server, "update", path, change, token)
    await outside(server, "update", path, change, await log_in(server, "bob"))
    assert (await outside(server, "update", "auth/userpass/login/bob", {"password": "changed"}, "")).auth


async def test_no_other_setting_of_the_listener_opens_a_route(server):
    async with serving(server, role="login", unauthenticated_metrics_access=True) as http:
        large = {"value": "x" * (512 << 10)}
        for request in (
            ("GET", "/v1/sys/metrics"),
            ("PUT", "/v1/kv/a", large),
            ("PUT", "/v1/sys/storage/raft/snapshot"),
        ):
            response = await http.request(*request)
            assert (response.status, response.errors) == (403, [NOT_SERVED]), request
            await http.close()
        assert (await http.request("POST", "/v1/auth/userpass/login/ann", {"password": "ann"}, "")).status == 200


@pytest.mark.parametrize(
    ("role", "path", "statuses"),
    [
        ("login", "sys/generate-root/attempt", [403, 429]),
        ("default", "sys/generate-root/attempt", [200, 200]),
        ("login", "sys/seal-status", [200, 200]),
    ],
)
async def test_a_path_is_exempt_from_rate_limits_only_where_it_is_served(server, role, path, statuses):
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    async with serving(server, role=role) as http:
        assert [(await http.request("GET", f"/v1/{path}")).status for _ in statuses] == statuses


async def test_a_missing_namespace_does_not_evade_rate_limits(server):
    await server.call("update", "sys/namespaces/team")
    async with serving(server, role="login") as http:
        send = partial(http.request, "GET", "/v1/sys/internal/ui/mounts", x_vault_namespace="missing")
        assert [(await send()).status for _ in range(2)] == [404, 404]
        await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
        assert [(await send()).status for _ in range(2)] == [404, 429]
