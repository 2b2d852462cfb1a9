"""Login MFA: which logins require it, single-phase and two-phase logins, and invalid passcodes."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied, RateLimited
from caveau.framework import Auth, Engine, NoParams, Request, Response, update
from caveau.server.identity.mfa import login
from caveau.tests.server.harness import SlowStore
from caveau.tests.server.identity.mfa.conftest import MfaServer


async def test_without_an_enforcement_a_password_is_enough(server):
    assert await server.alive((await server.log_in()).auth["client_token"])


async def test_two_phase_login(server):
    app = await server.app()
    await server.enforce()
    response = await server.log_in()
    assert response.auth["client_token"] == response.auth["accessor"] == ""
    requirement = response.auth["mfa_requirement"]
    constraint = {"type": "totp", "id": server.method, "uses_passcode": True, "name": "phone"}
    assert requirement["mfa_constraints"] == {"all": {"any": [constraint]}}
    assert "mfa/validate" in response.warnings[0]
    done = await server.validate(requirement["mfa_request_id"], server.code(app))
    assert done.auth["entity_id"] == server.ann
    assert done.auth["policies"] == ("default", "p")
    assert done.auth["mfa_requirement"] is None
    assert (await server.lookup(done.auth["client_token"]))["path"] == "auth/userpass/login/ann"
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(requirement["mfa_request_id"], server.code(app, 1))


@pytest.mark.parametrize("form", ["{id}:{code}", "phone:{code}", "phone:passcode={code}"])
async def test_single_phase_login(server, form):
    app = await server.app()
    await server.enforce()
    response = await server.log_in(form.format(id=server.method, code=server.code(app)))
    assert await server.alive(response.auth["client_token"])
    with pytest.raises(PermissionDenied):
        await server.log_in(form.format(id=server.method, code="000000"))


async def test_a_wrong_password_is_rejected_before_mfa(server):
    await server.enforce()
    with pytest.raises(InvalidRequest, match="invalid username or password"):
        await server.call("update", "auth/userpass/login/ann", {"password": "no"}, "")


@pytest.mark.parametrize("by", ["accessor", "type", "entity", "group", "parent group"])
async def test_an_enforcement_can_select_mounts_types_entities_and_groups(server, by):
    group = (await server.call("update", "identity/group", {"member_entity_ids": [server.ann]})).data["id"]
    parent = (await server.call("update", "identity/group", {"member_group_ids": [group]})).data["id"]
    selectors = {
        "accessor": {"auth_method_accessors": server.accessor},
        "type": {"auth_method_types": "userpass"},
        "entity": {"identity_entity_ids": server.ann},
        "group": {"identity_group_ids": group},
        "parent group": {"identity_group_ids": parent},
    }
    await server.enforce(**selectors[by])
    assert await server.begin()
    await server.call("delete", "identity/mfa/login-enforcement/all")
    assert (await server.log_in()).auth["client_token"]


async def test_an_enforcement_stays_when_its_entity_is_merged(server):
    await server.enforce(identity_entity_ids=server.ann)
    app = await server.app()
    into = (await server.call("update", "identity/entity", {"name": "other"})).data["id"]
    await server.call("update", "identity/entity/merge", {"from_entity_ids": [server.ann], "to_entity_id": into})
    assert await server.begin()
    assert (await server.log_in(f"phone:{server.code(app)}")).auth["client_token"]


async def test_an_enforcement_does_not_affect_other_users(server):
    await server.call("update", "auth/userpass/users/bob", {"password": "p"})
    await server.enforce(identity_entity_ids=server.ann)
    assert (await server.call("update", "auth/userpass/login/bob", {"password": "p"}, "")).auth["client_token"]
    assert await server.token(["default"])


async def test_every_enforcement_has_to_be_satisfied_by_one_of_its_methods(server):
    app, other = await server.app(), await server.totp("tablet")
    second = await server.app(other)
    await server.enforce()
    await server.enforce("more", mfa_method_ids=[other], identity_entity_ids=server.ann)
    request = await server.begin()
    with pytest.raises(PermissionDenied, match="failed to satisfy enforcement more"):
        await server.validate(request, server.code(app))
    both = {server.method: [server.code(app)], "tablet": [server.code(second)]}
    body = {"mfa_request_id": request, "mfa_payload": both}
    assert (await server.call("update", "sys/mfa/validate", body, "")).auth["client_token"]


@pytest.mark.advisory("HCSEC-2025-19", "CVE-2025-6015", "CVE-2025-55003")
async def test_a_code_is_valid_for_one_login(server):
    app = await server.app()
    await server.enforce()
    code = server.code(app)
    await server.log_in(f"phone:{code}")
    with pytest.raises(PermissionDenied):
        await server.log_in(f"phone:{code}")
    with pytest.raises(PermissionDenied, match="code already used"):
        await server.validate(await server.begin(), code)
    await server.seal()
    await server.unseal()
    with pytest.raises(PermissionDenied, match="code already used"):
        await server.validate(await server.begin(), code)
    server.clock.advance(app.period)
    assert await server.log_in(f"phone:{server.code(app)}")


async def test_a_code_works_for_only_one_of_many_simultaneous_logins():
    server = await MfaServer(SlowStore()).prepare()
    app = await server.app()
    await server.enforce()
    code = server.code(app)
    requests = [await server.begin() for _ in range(3)]
    attempts = [server.validate(request, code) for request in [*requests, requests[0]]] + [
        server.log_in(f"phone:{code}")
    ]
    results = await asyncio.gather(*attempts, return_exceptions=True)
    assert sum(not isinstance(result, Exception) for result in results) == 1
    assert all(
        isinstance(result, PermissionDenied | InvalidRequest) for result in results if isinstance(result, Exception)
    )
    await server.seal()


async def test_codes_of_the_next_and_the_last_period_are_accepted_and_no_others(server):
    app = await server.app()
    await server.enforce()
    for ahead, accepted in ((-2, False), (-1, True), (2, False), (1, True)):
        code = f"phone:{server.code(app, ahead)}"
        if accepted:
            await server.log_in(code)
        else:
            with pytest.raises(PermissionDenied):
                await server.log_in(code)


async def test_wrong_codes_are_counted_and_then_none_is_accepted_for_a_period(server):
    app = await server.app()
    await server.enforce()
    request = await server.begin()
    for _ in range(5):
        with pytest.raises(PermissionDenied, match="MFA credentials not supplied or incorrect"):
            await server.validate(request, "000000")
    with pytest.raises(PermissionDenied, match="maximum TOTP validation attempts 6 exceeded the allowed attempts 5"):
        await server.validate(request, server.code(app))
    with pytest.raises(PermissionDenied):
        await server.log_in(f"phone:{server.code(app)}")
    server.clock.advance(app.period)
    assert (await server.validate(request, server.code(app))).auth["client_token"]


async def guess(server, message="incorrect"):
    with pytest.raises(PermissionDenied, match=message):
        await server.validate(await server.begin(), "000000")


async def test_the_delay_after_wrong_codes_doubles_up_to_an_hour(server):
    app = await server.app()
    await server.enforce()
    for _ in range(4):
        await guess(server)
        server.clock.advance(3600)  # Pauses do not earn new guesses.
    for delay in (30, 60, 120, 240, 480, 960, 1920, 3600, 3600):
        await guess(server)
        await guess(server, f"try again in {delay} seconds")
        server.clock.advance(delay - 1)
        await guess(server, "try again in 1 seconds")
        server.clock.advance(1)
    await server.validate(await server.begin(), server.code(app))
    for _ in range(5):
        await guess(server)


async def test_wrong_codes_are_forgotten_after_a_day_or_with_their_authenticator(server):
    await server.app()
    await server.enforce()
    for seconds_later in (86400, 0):
        for _ in range(5):
            await guess(server)
        server.clock.advance(seconds_later)
    await server.call(
        "update", "identity/mfa/method/totp/admin-destroy", {"method_id": server.method, "entity_id": server.ann}
    )
    app = await server.app()
    assert (await server.validate(await server.begin(), server.code(app))).auth["client_token"]


@pytest.mark.advisory("HCSEC-2025-19", "CVE-2025-6015", "CVE-2025-55003")
@pytest.mark.parametrize("spelling", [" {}", "{} ", "{}\n", "+{}", "0{}", "passcode={}"])
async def test_a_used_code_is_not_accepted_in_another_spelling(server, spelling):
    app = await server.app()
    await server.enforce()
    code = server.code(app)
    await server.validate(await server.begin(), code)
    with pytest.raises(PermissionDenied):
        await server.validate(await server.begin(), spelling.format(code))


@pytest.mark.advisory("HCSEC-2025-19", "CVE-2025-6015", "CVE-2025-55003")
async def test_wrong_codes_are_counted_across_logins_and_spellings_of_the_username(server):
    app = await server.app()
    await server.enforce()
    for name in ("ann", "ANN", "Ann", "aNn", "anN"):
        auth = (await server.call("update", f"auth/userpass/login/{name}", {"password": "p"}, "")).auth
        with pytest.raises(PermissionDenied, match="MFA credentials not supplied or incorrect"):
            await server.validate(auth["mfa_requirement"]["mfa_request_id"], "000000")
    with pytest.raises(PermissionDenied, match="maximum TOTP validation attempts"):
        await server.validate(await server.begin(), server.code(app))


async def test_a_valid_code_resets_the_failure_count(server):
    app = await server.app()
    await server.enforce()
    for _ in range(3):
        for _ in range(4):
            with pytest.raises(PermissionDenied):
                await server.log_in("phone:000000")
        server.clock.advance(1)
        assert await server.log_in(f"phone:{server.code(app)}")
        server.clock.advance(app.period - 1)


@pytest.mark.advisory("HCSEC-2026-59", "CVE-2026-92738")
async def test_a_pending_login_expires_after_five_minutes(server):
    app = await server.app()
    await server.enforce()
    request = await server.begin()
    server.clock.advance(299)
    with pytest.raises(PermissionDenied):
        await server.validate(request, "000000")
    server.clock.advance(1)
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(request, server.code(app))


async def test_pending_logins_per_client_are_limited(server):
    await server.app()
    await server.enforce()
    first = await server.begin()
    for _ in range(20):
        last = await server.begin()
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(first, "000000")
    with pytest.raises(PermissionDenied):
        await server.validate(last, "000000")


async def test_a_user_without_a_key_cannot_log_in(server):
    await server.enforce()
    with pytest.raises(PermissionDenied, match='MFA secret for method name "phone" not present in entity'):
        await server.validate(await server.begin(), "123456")


@pytest.mark.parametrize(
    "passcode", [(), ("",), ("1", "2"), ("passcode=",), ("x" * 100_000,), ({"a": 1},), ("12345٦",)]
)
async def test_invalid_passcodes_are_rejected(server, passcode):
    await server.app()
    await server.enforce()
    with pytest.raises(PermissionDenied, match="failed to satisfy enforcement all"):
        await server.validate(await server.begin(), *passcode)


@pytest.mark.parametrize(("body", "problem"), [
    ({}, "missing request ID"),
    ({"mfa_request_id": "x"}, "invalid request ID"),
    ({"mfa_request_id": "x", "mfa_payload": "x"}, "mfa_payload"),
    ({"mfa_request_id": "x", "mfa_payload": {"a": "1"}}, "invalid mfa payload"),
])  # fmt: skip
async def test_invalid_validation_requests_are_rejected(server, body, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", "sys/mfa/validate", body, "")


@pytest.mark.parametrize("header", ["phone:", ":123456"])
async def test_a_malformed_mfa_header_is_rejected(server, header):
    await server.enforce()
    with pytest.raises(InvalidRequest, match="failed to parse X-Vault-MFA header"):
        await server.log_in(header)


async def test_single_phase_and_two_phase_logins_can_be_wrapped(server):
    app = await server.app()
    await server.enforce()
    one = await server.log_in(f"phone:{server.code(app)}", wrap_ttl=60)
    two = await server.validate(await server.begin(), server.code(app, 1), wrap_ttl=60)
    for wrapped in (one, two):
        assert wrapped.auth is None
        inner = await server.call("update", "sys/wrapping/unwrap", {}, wrapped.wrap_info.token)
        assert inner.data["auth"]["client_token"].startswith("hvs.")


@pytest.mark.parametrize("change", [
    ("delete", "sys/auth/userpass"), ("update", "sys/remount", {"from": "auth/userpass", "to": "auth/other"}),
])  # fmt: skip
async def test_no_token_if_the_method_is_gone_before_the_user_confirms_the_login(server, monkeypatch, change):
    app = await server.app()
    await server.enforce()
    satisfied = login.LoginMfa._verify_enforcements

    async def slowly(*arguments):
        spent = await satisfied(*arguments)
        await server.call(*change)
        return spent

    monkeypatch.setattr(login.LoginMfa, "_verify_enforcements", slowly)
    with pytest.raises((InvalidRequest, PermissionDenied), match=r"has just been disabled|permission denied"):
        await server.validate(await server.begin(), server.code(app))


async def test_a_user_who_was_disabled_in_the_meantime_gets_no_token(server):
    app = await server.app()
    await server.enforce()
    request = await server.begin()
    await server.call("update", f"identity/entity/id/{server.ann}", {"disabled": True})
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(request, server.code(app))


async def test_a_pending_login_fails_after_its_mount_is_disabled(server):
    app = await server.app()
    await server.enforce()
    request = await server.begin()
    await server.call("delete", "sys/auth/userpass")
    await server.userpass()
    with pytest.raises(PermissionDenied, match=r"^permission denied$"):
        await server.validate(request, server.code(app))


async def test_an_enforcement_added_during_a_login_applies_to_it(server):
    app, other = await server.app(), await server.totp("tablet")
    await server.app(other)
    await server.enforce()
    request = await server.begin()
    await server.enforce("more", mfa_method_ids=[other], auth_method_types="userpass")
    with pytest.raises(PermissionDenied, match="enforcement more"):
        await server.validate(request, server.code(app))


async def test_enforcements_survive_a_seal(server):
    await server.enforce()
    await server.seal()
    await server.unseal()
    assert await server.begin()


async def test_an_enforcement_applies_to_child_namespaces(server):
    await server.call("update", "sys/namespaces/team")
    in_namespace = {"namespace": "team/"}
    await server.userpass(**in_namespace)
    await server.enforce()
    ann = await server.entity("ann", **in_namespace)
    app = await server.app(entity=ann, **in_namespace)
    request = await server.begin(**in_namespace)
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(request, server.code(app))
    token = (await server.validate(request, server.code(app), **in_namespace)).auth["client_token"]
    assert token.startswith("hvs.")
    assert (await server.call("list", "identity/mfa/method", **in_namespace)).data["keys"] == [server.method]


async def test_an_enforcement_does_not_apply_to_parents_and_is_deleted_with_its_namespace(server):
    await server.call("update", "sys/namespaces/team")
    in_namespace = {"namespace": "team/"}
    await server.userpass(**in_namespace)
    body = {"mfa_method_ids": [server.method], "auth_method_types": "userpass"}
    await server.call("update", "identity/mfa/login-enforcement/all", body, **in_namespace)
    assert (await server.log_in()).auth["client_token"]
    assert await server.begin(**in_namespace)
    await server.seal()
    await server.unseal()
    assert await server.begin(**in_namespace)
    with pytest.raises(InvalidRequest, match="still used by an enforcement"):
        await server.call("delete", f"identity/mfa/method/totp/{server.method}")
    await server.call("delete", "sys/namespaces/team")
    await asyncio.gather(*server.tenant.namespaces._deletions)
    assert not server.tenant.mfa.enforcements


async def test_the_total_number_of_pending_logins_is_limited(server, monkeypatch):
    monkeypatch.setattr(login, "_MAX_PENDING", 3)
    await server.enforce()
    first = await server.begin()
    for user in ("bob", "cid", "dan"):
        await server.call("update", f"auth/userpass/users/{user}", {"password": "p"})
        await server.call("update", f"auth/userpass/login/{user}", {"password": "p"}, "")
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(first, "000000")


class AnonymousAuth(Engine):
    """An auth method that accepts every login and returns no alias."""

    @update("login", auth=False)
    async def login(self, req: Request, p: NoParams) -> Response:
        """Log in."""
        return Response(auth=Auth(["p"]), warnings=["mind the step"])


async def test_a_login_without_an_entity_needs_the_second_factor(server):
    server.core.core_engines["door"] = AnonymousAuth
    await server.call("update", "sys/auth/door", {"type": "door"})
    await server.enforce(auth_method_types="door")
    request = (await server.call("update", "auth/door/login", {}, "")).auth["mfa_requirement"]["mfa_request_id"]
    with pytest.raises(PermissionDenied, match='not present in entity ""'):
        await server.validate(request, "123456")
    await server.call("delete", "identity/mfa/login-enforcement/all")
    done = await server.validate(request)  # MFA is no longer enforced.
    assert done.auth["entity_id"] == ""
    assert done.warnings == ["mind the step"]


async def test_a_lease_count_quota_is_enforced_when_the_token_is_created(server):
    app = await server.app()
    await server.enforce()
    request = await server.begin()
    await server.call("update", "sys/quotas/lease-count/few", {"path": "auth/userpass/", "max_leases": 1})
    await server.tenant.leases.index.count_all()
    await server.log_in(f"phone:{server.code(app)}")
    with pytest.raises(RateLimited, match="lease count quota exceeded"):
        await server.validate(request, server.code(app, 1))


async def test_a_login_listener_remembers_an_address_only_after_the_second_factor(server):
    app = await server.app()
    await server.enforce()
    phone, laptop, thief, *strangers = (
        {"remote_address": f"203.0.113.{host}", "login_listener": True} for host in range(13)
    )
    await server.validate(await server.begin(**phone), server.code(app), **phone)
    await server.log_in(f"phone:{server.code(app, 1)}", **laptop)
    await server.begin(**thief)
    for stranger in strangers * 5:  # This reaches the limit for the whole account.
        with pytest.raises(InvalidRequest):
            await server.call("update", "auth/userpass/login/ann", {"password": "wrong"}, "", **stranger)
    assert await server.begin(**phone) != await server.begin(**laptop)
    with pytest.raises(PermissionDenied):
        await server.begin(**thief)
