"""Logins: the result of an auth method becomes a token, limited by its mount and renewed through the method."""

from typing import Annotated, Any

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework import Auth, Engine, Field, Params, Request, Response, update
from caveau.server.access.tokens.tokens import TokenEntry
from caveau.tests.server.harness import Server
from caveau.tests.server.interleaving import run_after

HOUR = 3600


class LoginParams(Params):
    name: Annotated[str, Field("Who.")]


class StubAuth(Engine):
    """An auth method that accepts every login and returns the ``Auth`` fields that the test sets."""

    login_fields: dict[str, Any] = {}  # ``Auth`` fields of the next login.
    renewal_fields: dict[str, Any] | None = {}  # ``Auth`` fields of the next renewal, or None to reject it.

    @update("login/{name}", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in."""
        fields = {"policies": ["p"], "display_name": p.name, "internal": {"name": p.name}} | self.login_fields
        return Response(auth=Auth(**fields), warnings=["mind the step"])

    @update("failing-login", auth=False)
    async def failing_login(self, req: Request, p: Params) -> Response:
        """Report a failure, but also return an ``Auth``."""
        return Response(auth=Auth(["p"]), status=403)

    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        if self.renewal_fields is None:
            raise InvalidRequest("you have moved out")
        assert auth.internal == {"name": "ann"}
        return Auth(auth.policies, **self.renewal_fields)


@pytest.fixture
async def door():
    StubAuth.login_fields, StubAuth.renewal_fields = {}, {}
    server = Server()
    server.core.core_engines["door"] = StubAuth
    await server.start()
    await server.call("update", "sys/auth/front/door", {"type": "door"})
    return server


async def log_in(door, **fields):
    StubAuth.login_fields = fields
    return await door.call("update", "auth/front/door/login/ann", token="")


async def test_a_login_returns_a_token(door):
    response = await log_in(door, meta={"k": "v"}, ttl=HOUR, num_uses=3, bound_cidrs=["127.0.0.0/8"])
    auth = response.auth
    assert auth["policies"] == auth["token_policies"] == ("default", "p")
    assert (auth["metadata"], auth["lease_duration"], auth["renewable"]) == ({"k": "v"}, HOUR, True)
    assert (auth["token_type"], auth["orphan"], auth["num_uses"]) == ("service", True, 3)
    assert response.warnings == ["mind the step"]
    details = await door.lookup(auth["client_token"])
    assert details["display_name"] == "front-door-ann"
    assert details["path"] == "auth/front/door/login/ann"
    assert details["bound_cidrs"] == ["127.0.0.0/8"]
    with pytest.raises(PermissionDenied):
        await door.call("read", "auth/token/lookup-self", token=auth["client_token"], remote_address="10.0.0.1")


async def test_lifetimes_are_bounded_by_the_mount(door):
    await door.call("update", "sys/auth/front/door/tune", {"default_lease_ttl": "1h", "max_lease_ttl": "2h"})
    assert (await log_in(door)).auth["lease_duration"] == HOUR
    response = await log_in(door, ttl=5 * HOUR)
    assert response.auth["lease_duration"] == 2 * HOUR
    assert 'exceeded the effective max_ttl of "2h"' in response.warnings[-1]
    assert (await log_in(door, ttl=HOUR, explicit_max_ttl=60)).auth["lease_duration"] == 60
    assert (await log_in(door, period=600)).auth["lease_duration"] == 600


@pytest.mark.parametrize(
    ("mount", "method", "kind"),
    [
        ("default-service", "default", "service"),
        ("default-service", "batch", "batch"),
        ("default-batch", "default", "batch"),
        ("default-batch", "service", "service"),
        ("service", "batch", "service"),
        ("batch", "service", "batch"),
    ],
)
async def test_mount_and_method_decide_the_kind_of_token(door, mount, method, kind):
    await door.call("update", "sys/auth/front/door/tune", {"token_type": mount})
    auth = (await log_in(door, token_type=method)).auth
    assert auth["token_type"] == kind
    assert auth["client_token"].startswith("hvs." if kind == "service" else "hvb.")
    assert auth["renewable"] is (kind == "service")
    assert await door.alive(auth["client_token"])


async def test_a_use_limit_applies_on_a_mount_that_issues_batch_tokens(door):
    """A role with a use limit may predate the mount's token type setting."""
    await door.call("update", "sys/auth/front/door/tune", {"token_type": "batch"})
    auth = (await log_in(door, num_uses=1)).auth
    assert (auth["token_type"], auth["num_uses"]) == ("service", 1)
    await door.call("read", "auth/token/lookup-self", token=auth["client_token"])
    with pytest.raises(PermissionDenied):
        await door.call("read", "auth/token/lookup-self", token=auth["client_token"])


@pytest.mark.advisory("HCSEC-2025-13", "CVE-2025-5999", "CVE-2025-54996")
@pytest.mark.parametrize("policy", ["root", "ROOT ", "response-wrapping", "control-group"])
async def test_a_login_cannot_grant_reserved_policies(door, policy):
    with pytest.raises(InvalidRequest):
        await log_in(door, policies=[policy])


async def test_without_the_default_policy(door):
    assert (await log_in(door, no_default_policy=True)).auth["policies"] == ("p",)


async def test_a_wrapped_login_shows_the_accessor(door):
    StubAuth.login_fields = {}
    wrapped = await door.call("update", "auth/front/door/login/ann", token="", wrap_ttl=60.0)
    assert wrapped.wrap_info is not None
    inner = await door.call("update", "sys/wrapping/unwrap", token=wrapped.wrap_info.token)
    assert inner.data["auth"]["accessor"] == wrapped.wrap_info.wrapped_accessor
    assert await door.alive(inner.data["auth"]["client_token"])


async def test_a_renewal_calls_the_auth_method(door):
    token = (await log_in(door, ttl=HOUR)).auth["client_token"]
    StubAuth.renewal_fields = {"ttl": 2 * HOUR, "max_ttl": 3 * HOUR}
    door.clock.advance(1800)
    assert (await door.call("update", "auth/token/renew-self", token=token)).auth["lease_duration"] == 2 * HOUR
    door.clock.advance(HOUR)
    response = await door.call("update", "auth/token/renew-self", {"increment": "5h"}, token=token)
    assert response.auth["lease_duration"] == 3 * HOUR - 1800 - HOUR  # At most three hours after the login.
    StubAuth.renewal_fields = {"period": 120}
    assert (await door.call("update", "auth/token/renew-self", token=token)).auth["lease_duration"] == 120
    assert (await door.lookup(token))["period"] == 120


async def test_the_auth_method_can_reject_a_renewal(door):
    token = (await log_in(door, ttl=HOUR)).auth["client_token"]
    StubAuth.renewal_fields = None
    with pytest.raises(InvalidRequest, match="moved out"):
        await door.call("update", "auth/token/renew-self", token=token)
    assert (await door.lookup(token))["ttl"] == HOUR


async def test_later_settings_do_not_extend_the_explicit_maximum(door):
    token = (await log_in(door, ttl=HOUR, explicit_max_ttl=HOUR)).auth["client_token"]
    StubAuth.renewal_fields = {"ttl": 2 * HOUR, "explicit_max_ttl": 0}
    assert (await door.call("update", "auth/token/renew-self", token=token)).auth["lease_duration"] == HOUR


async def test_a_renewal_past_the_max_ttl_is_rejected(door):
    token = (await log_in(door, ttl=HOUR, explicit_max_ttl=HOUR)).auth["client_token"]
    StubAuth.renewal_fields = {"explicit_max_ttl": 60}
    door.clock.advance(120)
    with pytest.raises(InvalidRequest, match="past the max TTL"):
        await door.call("update", "auth/token/renew-self", token=token)


async def test_a_renewal_updates_the_groups_of_an_entity_that_was_merged(door):
    accessor = (await door.call("read", "sys/auth/front/door")).data["accessor"]
    group = (await door.call("update", "identity/group", {"name": "admins", "type": "external"})).data["id"]
    alias = {"name": "admins", "mount_accessor": accessor, "canonical_id": group}
    await door.call("update", "identity/group-alias", alias)
    auth = (await log_in(door, alias_name="ann", group_aliases=["admins"])).auth
    into = (await door.call("update", "identity/entity", {"name": "ann"})).data["id"]
    merge = {"from_entity_ids": [auth["entity_id"]], "to_entity_id": into}
    await door.call("update", "identity/entity/merge", merge)

    async def members_after_renewal(*names):
        StubAuth.renewal_fields = {"group_aliases": names}
        await door.call("update", "auth/token/renew-self", token=auth["client_token"])
        return (await door.call("read", f"identity/group/id/{group}")).data["member_entity_ids"]

    assert await members_after_renewal() is None
    assert await members_after_renewal("admins") == [into]


@pytest.mark.parametrize(
    ("agent", "browser"),
    [
        ("Mozilla/5.0 (Android 14; Mobile; rv:140.0) Gecko/140.0 Firefox/140.0", "Firefox on Android"),
        ("Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/141.0.0.0 Safari/537.36",
         "Chrome on Linux"),
        ("Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/141.0.0.0 "
         "Safari/537.36 Edg/141.0.0.0", "Edge on Windows"),
        ("Mozilla/5.0 (iPhone; CPU iPhone OS 18_5 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.5 "
         "Mobile/15E148 Safari/604.1", "Safari on iPhone"),
        ("Mozilla/5.0 <script>" + "x" * 10_000 + "Firefox/1", None),
        ("Go-http-client/1.1", None),
    ],
)  # fmt: skip
async def test_a_lease_names_the_browser_that_has_logged_in(door, agent, browser):
    await door.call("update", "auth/front/door/login/ann", token="", headers={"User-Agent": agent})
    (key,) = (await door.call("list", "sys/leases/lookup/auth/front/door/login/ann")).data["keys"]
    lease = await door.call("update", "sys/leases/lookup", {"lease_id": f"auth/front/door/login/ann/{key}"})
    assert lease.data.get("browser") == browser


async def test_a_response_that_reports_a_failure_creates_no_token(door):
    response = await door.call("update", "auth/front/door/failing-login", token="")
    assert (response.status, response.auth) == (403, None)
    assert len((await door.call("list", "auth/token/accessors")).data["keys"]) == 1


async def test_a_token_from_an_auth_method_that_this_server_lacks_cannot_be_renewed(door):
    entry = TokenEntry("", ("default",), "auth/gone/login", door.clock.time(), creation_ttl=HOUR, renewable=True)
    _, token = await door.tenant.store.run(lambda txn: door.tenant.tokens.create(txn, entry))
    with pytest.raises(InvalidRequest, match="the auth method of this token no longer exists"):
        await door.call("update", "auth/token/renew-self", token=token)


async def test_a_renewal_adds_no_entity_that_does_not_exist_to_a_group(door):
    accessor = (await door.call("read", "sys/auth")).data["front/door/"]["accessor"]
    group = (await door.call("update", "identity/group", {"name": "staff", "type": "external"})).data["id"]
    alias = {"name": "staff", "mount_accessor": accessor, "canonical_id": group}
    await door.call("update", "identity/group-alias", alias)
    entry = TokenEntry(
        "", ("default",), "auth/front/door/login/ann", door.clock.time(), creation_ttl=HOUR, renewable=True,
        entity_id="deleted-by-an-earlier-release", internal={"name": "ann"},
    )  # fmt: skip
    _, token = await door.tenant.store.run(lambda txn: door.tenant.tokens.create(txn, entry))
    StubAuth.renewal_fields = {"group_aliases": ["staff"]}
    await door.call("update", "auth/token/renew", {"token": token})
    assert not (await door.call("read", "identity/group/name/staff")).data["member_entity_ids"]


async def test_a_batch_token_cannot_be_a_root_token(door):
    with pytest.raises(InvalidRequest, match="batch tokens cannot be root tokens"):
        await door.token(["root"], type="batch")


async def test_a_token_that_is_revoked_during_its_own_renewal_stays_revoked(door, monkeypatch):
    token = await door.token(["default"], num_uses=5, ttl=HOUR)
    # The first transaction counts the use.
    run_after(monkeypatch, door.tenant.store, "run", lambda: door.call("update", "auth/token/revoke", {"token": token}))
    with pytest.raises(PermissionDenied):
        await door.call("update", "auth/token/renew-self", token=token)
    assert not await door.alive(token)
