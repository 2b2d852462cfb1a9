"""Two-factor authentication that users manage themselves, with recovery codes."""

import asyncio
import json
from urllib.parse import unquote

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.totp import Totp
from caveau.server.identity.mfa.factors import CredentialVerifier

SELF = "identity/mfa/self/"


async def session(server, **request_fields):
    return (await server.log_in(**request_fields)).auth["client_token"]


async def status(server, token, **request_fields):
    return (await server.call("read", SELF + "status", token=token, **request_fields)).data


async def enable(server, token, current_code="", **request_fields):
    """Enroll an authenticator, and return it with the recovery codes."""
    key = (await server.call("update", SELF + "generate", token=token, **request_fields)).data["key"]
    body = {"key": key, "code": server.code(Totp(key), -1), "current_code": current_code}
    return Totp(key), (await server.call("update", SELF + "enable", body, token, **request_fields)).data[
        "recovery_codes"
    ]


async def logs_in(server, code, method="authenticator", **request_fields):
    try:
        return bool((await server.log_in(f"{method}:{code}", **request_fields)).auth["client_token"])
    except PermissionDenied:
        return False


async def pending(server):
    """Start a login, and return its MFA request ID and the only method of its only constraint."""
    requirement = (await server.log_in()).auth["mfa_requirement"]
    (constraint,) = requirement["mfa_constraints"].values()
    (method,) = constraint["any"]
    return requirement["mfa_request_id"], method


async def enroll(server, request, method_id):
    body = {"mfa_request_id": request, "mfa_method_id": method_id}
    return (await server.call("update", "identity/mfa/login-enrollment", body, "")).data


async def require(server, required=True, **options):
    body = {"mount_accessor": server.accessor, "required": required}
    await server.call("update", "identity/mfa/require", body, **options)


async def test_a_key_is_enforced_only_after_it_was_confirmed(server):
    token = await session(server)
    generated = (await server.call("update", SELF + "generate", token=token)).data
    assert unquote(generated["url"]).startswith("otpauth://totp/Caveau:ann-entity?")
    with pytest.raises(InvalidRequest, match="the code is wrong"):
        await server.call("update", SELF + "enable", {"key": generated["key"], "code": "000000"}, token)
    assert await session(server)
    assert not (await status(server, token))["enabled"]

    app, _ = await enable(server, token)
    assert not await session(server)
    assert not await logs_in(server, server.code(app, -1)), "the confirmation has used this code"
    assert await logs_in(server, server.code(app))
    expected = {"enabled": True, "required": False, "recovery_codes_remaining": 10}
    assert await status(server, token) == expected | {"available": True, "unavailable_reason": ""}
    listed = (await server.call("list", "identity/mfa/status/")).data["key_info"]
    assert listed == {server.ann: expected | {"name": "ann-entity"}}
    assert (await server.call("read", f"identity/mfa/status/{server.ann}")).data == listed[server.ann]


async def test_other_users_still_log_in_with_a_password(server):
    await enable(server, await session(server))
    await server.call("update", "auth/userpass/users/bob", {"password": "p"})
    bob = (await server.call("update", "auth/userpass/login/bob", {"password": "p"}, "")).auth["client_token"]
    assert (await server.call("update", SELF + "generate", token=bob)).data["account_name"] == "bob"


async def test_a_recovery_code_works_once_wherever_a_passcode_does(server):
    token = await session(server)
    _, codes = await enable(server, token)
    assert await logs_in(server, codes[0])
    assert not await logs_in(server, codes[0])
    request, method = await pending(server)
    typed = codes[1].upper().replace("-", " ")
    assert (await server.validate(request, typed, method=method["id"])).auth["client_token"]
    assert sorted(await asyncio.gather(*(logs_in(server, codes[2]) for _ in range(3)))) == [False, False, True]
    assert (await status(server, token))["recovery_codes_remaining"] == 7
    stored = await server.tenant.store.get(f"namespaces/root/identity/mfa/totp/{method['id']}/{server.ann}")
    assert codes[3].replace("-", "").encode() not in stored.replace(b"-", b"")


@pytest.mark.parametrize("operation", ["disable", "recovery-codes", "enable"])
async def test_changes_require_the_current_code_and_attempts_are_limited(server, operation):
    token = await session(server)
    app, codes = await enable(server, token)
    key = (await server.call("update", SELF + "generate", token=token)).data["key"]
    new = {"key": key, "code": server.code(Totp(key))} if operation == "enable" else {}
    for code in ("", server.code(app, -1), *["aaaa-aaaa-aaaa-aaaa"] * 4, server.code(app, 1)):
        with pytest.raises(InvalidRequest, match="current_code") as denial:
            await server.call("update", SELF + operation, new | {"current_code": code}, token)
    assert "try again in 30 seconds" in str(denial.value)
    server.clock.advance(31)
    assert await logs_in(server, codes[0])
    assert await logs_in(server, server.code(app))


async def test_replacing_renewing_and_disabling(server):
    token = await session(server)
    old_app, old_codes = await enable(server, token)
    app, codes = await enable(server, token, old_codes[0])
    assert not await logs_in(server, server.code(old_app))
    assert not await logs_in(server, old_codes[1])
    renewed = await server.call("update", SELF + "recovery-codes", {"current_code": server.code(app)}, token)
    assert not await logs_in(server, server.code(app))
    assert not await logs_in(server, codes[0])
    await server.call("update", SELF + "disable", {"current_code": renewed.data["recovery_codes"][0]}, token)
    assert await session(server)


async def test_admin_destroy_removes_the_recovery_codes_too(server):
    _, old_codes = await enable(server, await session(server))
    ids = {"method_id": (await pending(server))[1]["id"], "entity_id": server.ann}
    await server.call("update", "identity/mfa/method/totp/admin-destroy", ids)
    _, codes = await enable(server, await session(server))
    assert not await logs_in(server, old_codes[0])
    assert await logs_in(server, codes[0])


async def test_an_enrollment_through_an_earlier_ui_stays_enforced(server):
    await server.enforce("own-choice", auth_method_accessors=[server.accessor], with_key_only=True)
    app = await server.app()
    await server.call("update", "auth/userpass/users/bob", {"password": "p"})
    bob = (await server.call("update", "auth/userpass/login/bob", {"password": "p"}, "")).auth["client_token"]
    await enable(server, bob)
    assert (await server.call("list", "identity/mfa/method/totp/")).data["keys"] == [server.method]
    assert not await session(server)
    token = (await server.log_in(f"phone:{server.code(app)}")).auth["client_token"]
    assert (await status(server, token))["enabled"]
    renewed = await server.call("update", SELF + "recovery-codes", {"current_code": server.code(app, 1)}, token)
    assert await logs_in(server, renewed.data["recovery_codes"][0], "phone")


async def test_the_enforcement_can_be_written_back_as_it_is_read(server):
    await enable(server, await session(server))
    path = "identity/mfa/login-enforcement/own-choice"
    await server.call("update", path, json.loads(json.dumps((await server.call("read", path)).data)))
    assert not await session(server)


async def test_ineligible_tokens_cannot_enroll(server):
    with pytest.raises(InvalidRequest, match="no entity"):
        await enable(server, await server.token(["default"]))
    await server.policy("p", 'path "auth/token/create" { capabilities = ["update"] }')
    token = await session(server)
    child = (await server.call("update", "auth/token/create", token=token)).auth["client_token"]
    with pytest.raises(InvalidRequest, match="only a token issued at login"):
        await enable(server, child)
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/app", {"role_id": "app"})
    secret_id = (await server.call("update", "auth/approle/role/app/secret-id")).data["secret_id"]
    machine = await server.call("update", "auth/approle/login", {"role_id": "app", "secret_id": secret_id}, "")
    with pytest.raises(InvalidRequest, match="not available for logins through auth/approle/"):
        await enable(server, machine.auth["client_token"])
    await server.policy("p", 'path "identity/mfa/self/*" { capabilities = ["deny"] }')
    with pytest.raises(PermissionDenied):
        await enable(server, token)


async def test_keys_that_administrators_assign_cannot_be_self_issued(server):
    token = await session(server)
    await server.enforce("own-choice", auth_method_accessors=[server.accessor], with_key_only=True)
    await server.enforce("strict")
    await require(server)
    with pytest.raises(InvalidRequest, match="an administrator manages"):
        await enable(server, token)
    with pytest.raises(PermissionDenied):
        await enroll(server, await server.begin(), server.method)
    await server.policy("p", 'path "identity/mfa/method/totp/generate" { capabilities = ["update"] }')
    app, _ = await enable(server, token)
    assert await logs_in(server, server.code(app), "phone")


async def test_a_required_second_factor_is_set_up_during_the_login(server):
    await require(server)
    request, method = await pending(server)
    assert method["self_enrollment_enabled"]
    rival_request, _ = await pending(server)
    rival = await enroll(server, rival_request, method["id"])
    generated = await enroll(server, request, method["id"])
    with pytest.raises(PermissionDenied):
        await server.validate(request, generated["recovery_codes"][0], method=method["id"])
    token = (await server.validate(request, server.code(Totp(generated["key"])), method=method["id"])).auth[
        "client_token"
    ]

    with pytest.raises(PermissionDenied):
        await server.validate(rival_request, server.code(Totp(rival["key"]), 1), method=method["id"])
    request, method = await pending(server)  # a single constraint, although two enforcements apply
    assert "self_enrollment_enabled" not in method
    with pytest.raises(PermissionDenied):
        await enroll(server, request, method["id"])
    assert await logs_in(server, generated["recovery_codes"][0])

    current = {"current_code": generated["recovery_codes"][1]}
    with pytest.raises(InvalidRequest, match="an administrator requires"):
        await server.call("update", SELF + "disable", current, token)
    await require(server, False)
    assert not await session(server)
    await server.call("update", SELF + "disable", current, token)
    assert await session(server)


async def test_after_a_lost_phone_a_required_second_factor_is_set_up_again(server):
    token = await session(server)
    await require(server)
    await enable(server, token)
    reset = await server.call("update", f"identity/entity/id/{server.ann}/lost-phone")
    assert reset.data["new_keys"] == [], "the administrator need not see the user's next key"
    assert (await pending(server))[1]["self_enrollment_enabled"]


async def test_requiring_needs_permission_for_the_enforcement(server):
    await server.policy("p", 'path "identity/mfa/require" { capabilities = ["update"] }')
    with pytest.raises(PermissionDenied, match="login-enforcement/two-factor-required"):
        await require(server, token=await session(server))
    assert await session(server)


async def test_in_a_namespace(server):
    await server.call("update", "sys/namespaces/team")
    await server.userpass(namespace="team/")
    outside = await session(server)
    await enable(server, outside)
    token = await session(server, namespace="team/")
    generated = await server.call("update", SELF + "generate", token=token, namespace="team/")
    assert generated.data["account_name"] == "ann (team)"
    app, _ = await enable(server, token, namespace="team/")
    assert not await session(server, namespace="team/")
    assert await logs_in(server, server.code(app), namespace="team/")
    with pytest.raises(InvalidRequest, match="no entity in this namespace"):
        await enable(server, outside, namespace="team/")


async def test_a_child_token_cannot_try_codes(server):
    await server.policy("p", 'path "auth/token/create" { capabilities = ["update"] }')
    token = await session(server)
    app, codes = await enable(server, token)
    child = await server.token(["default"], by=token)
    for code in (*["000000"] * 5, codes[0]):
        with pytest.raises(InvalidRequest, match="only a token issued at login"):
            await server.call("update", SELF + "disable", {"current_code": code}, child)
    assert await logs_in(server, server.code(app)), "it has not used up the attempts of the user"


async def test_the_wrong_codes_of_a_stolen_token_delay_only_its_own_guesses(server):
    token = await session(server)
    app, codes = await enable(server, token)
    for seconds_later in (0, 0, 0, 0, 30, 60, 0):
        with pytest.raises(InvalidRequest, match="incorrect"):
            await server.call("update", SELF + "disable", {"current_code": "000000"}, token)
        server.clock.advance(seconds_later)
    assert await logs_in(server, server.code(app)), "the token cannot keep the user from logging in"
    with pytest.raises(InvalidRequest, match="try again in 120 seconds"):
        await server.call("update", SELF + "disable", {"current_code": server.code(app)}, token)
    await server.call("update", SELF + "disable", {"current_code": codes[0]}, token)


async def test_a_recovery_code_logs_in_during_a_delay(server):
    app, codes = await enable(server, await session(server))
    server.clock.advance(app.period)
    for code in ["000000"] * 5 + [server.code(app)]:
        assert not await logs_in(server, code)
    assert await logs_in(server, codes[0])


async def test_a_batch_token_cannot_enroll(server):
    await server.call("update", "auth/userpass/users/ann", {"token_type": "batch"})
    phone = await session(server)
    with pytest.raises(InvalidRequest, match="batch token"):
        await enable(server, phone)


@pytest.mark.parametrize("way", ["header", "validate", "validate again"])
async def test_a_password_reset_cancels_a_login_whose_factor_is_being_verified(server, monkeypatch, way):
    await server.enforce()
    code, verify = server.code(await server.app()), CredentialVerifier.verify

    async def verify_during_reset(credentials, method):
        monkeypatch.setattr(CredentialVerifier, "verify", verify)
        await server.call("update", f"identity/entity/id/{server.ann}/reset-password")
        return await verify(credentials, method)

    request = await server.begin()
    monkeypatch.setattr(CredentialVerifier, "verify", verify_during_reset)
    first_code = "000000" if way == "validate again" else code
    with pytest.raises(PermissionDenied):
        await (server.log_in(f"phone:{code}") if way == "header" else server.validate(request, first_code))
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(request, code)
