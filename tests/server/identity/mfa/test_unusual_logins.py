"""MFA with several enforcements, missing records, concurrent requests and logins that cannot use self-service."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.framework.totp import Totp
from caveau.server.access.tokens.tokens import TokenEntry
from caveau.server.identity.mfa import factors, pingid
from caveau.server.identity.mfa.factors import CredentialVerifier, MfaFailed
from caveau.server.identity.mfa.proof import NOT_A_DIRECT_LOGIN
from caveau.server.identity.store.mfa_records import Secret, TotpSettings
from caveau.tests.server.damaging import forget
from caveau.tests.server.identity.mfa.test_methods import DUO
from caveau.tests.server.identity.mfa.test_self_service import SELF, session, status


async def constraints(server, **request_fields):
    return (await server.log_in(**request_fields)).auth["mfa_requirement"]["mfa_constraints"]


async def test_enforcements_of_the_same_name_in_two_namespaces_are_both_listed(server):
    await server.enforce()
    await server.call("update", "sys/namespaces/team")
    await server.userpass(namespace="team/")
    data = {"mfa_method_ids": [server.method], "auth_method_types": "userpass"}
    await server.call("update", "identity/mfa/login-enforcement/all", data, namespace="team/")
    assert set(await constraints(server, namespace="team/")) == {"all", "all'"}


async def test_an_enforcement_whose_method_is_missing_denies_the_login(server):
    app = await server.app()
    await server.enforce()
    await forget(server, f"method/{server.method}")
    assert (await constraints(server))["all"] == {"any": [{"type": "", "id": server.method}]}
    with pytest.raises(PermissionDenied):
        await server.validate(await server.begin(), server.code(app))


async def test_a_method_that_no_enforcement_uses_can_be_deleted(server):
    await server.enforce()
    path = f"identity/mfa/method/totp/{await server.totp('spare')}"
    await server.call("delete", path)
    with pytest.raises(NotFound):
        await server.call("read", path)


async def test_an_opt_in_enforcement_needs_a_method_that_users_can_opt_in_to(server):
    with pytest.raises(InvalidRequest, match="with_key_only requires a TOTP method"):
        await server.enforce(mfa_method_ids=["passkey"], with_key_only=True, auth_method_types="userpass")


async def test_an_expired_login_is_dropped_when_the_next_one_begins(server):
    await server.enforce()
    await server.begin()
    server.clock.advance(3600)
    current = await server.begin()
    assert list(server.tenant.namespaces.mfa_state.pending) == [current]


async def test_only_one_of_two_concurrent_validations_gets_a_token(server, monkeypatch):
    app = await server.app()
    await server.enforce()
    logins, request, first = server.tenant.mfa_logins, await server.begin(), []
    validate = logins.validate

    async def overtake():
        first.append(await server.validate(request, server.code(app)))

    def validate_after_another_request(req, *arguments):
        monkeypatch.setattr(logins, "validate", validate)
        req.after_commit.append(overtake)
        return validate(req, *arguments)

    monkeypatch.setattr(logins, "validate", validate_after_another_request)
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.validate(request, server.code(app, 1))
    assert first[0].auth["client_token"]


async def test_pruning_the_attempt_counters_keeps_those_that_still_apply(server, monkeypatch):
    monkeypatch.setattr(factors, "_PRUNE_THRESHOLD", 1)
    state = server.tenant.namespaces.mfa_state.factors
    settings, secret = TotpSettings(max_validation_attempts=1), Secret(Totp("A" * 32))
    for name, seconds_later in (("ann", 86400), ("bob", 0)):
        with pytest.raises(MfaFailed, match="incorrect"):
            state.verify_code("phone", settings, name, secret, "wrong")
        server.clock.advance(seconds_later)
    with pytest.raises(MfaFailed, match="maximum TOTP validation attempts"):
        state.verify_code("phone", settings, "bob", secret, "wrong")
    assert list(state.attempts) == [("phone", "bob", "login")]


async def test_a_login_without_an_entity_is_not_sent_to_a_provider(server):
    tenant = server.tenant
    method = await tenant.identity.mfa.methods.get(tenant.store, await server.create("duo", "duo", **DUO))
    state = tenant.namespaces.mfa_state.factors
    verifier = CredentialVerifier(state, tenant.store, tenant.identity.mfa, None, {method.id: []}, "127.0.0.1")
    with pytest.raises(MfaFailed, match="the login has no entity"):
        await verifier.verify(method)


def test_a_pingid_settings_file_may_omit_use_signature():
    assert pingid.parse_settings("dG9rZW49YQ==") == {"token": "a"}


async def test_a_lost_phone_gets_one_new_key_for_a_method_that_two_enforcements_require(server):
    await server.app()
    for name in ("first", "second"):
        await server.enforce(name)
    [key] = (await server.call("update", f"identity/entity/id/{server.ann}/lost-phone")).data["new_keys"]
    assert key["url"].startswith("otpauth://")


@pytest.mark.parametrize("action", ["disable", "recovery-codes"])
async def test_a_user_without_two_factor_authentication_has_nothing_to_change(server, action):
    with pytest.raises(InvalidRequest, match="two-factor authentication is not enabled"):
        await server.call("update", SELF + action, token=await session(server))


async def test_self_service_skips_the_methods_of_its_enforcement_that_are_not_totp(server):
    token = await session(server)
    methods = ["passkey", await server.totp("family", issuer="Family")]
    await server.enforce(
        "two-factor-required", mfa_method_ids=methods, identity_entity_ids=[await server.entity("bob")]
    )
    generated = (await server.call("update", SELF + "generate", token=token)).data
    assert "issuer=Family" in generated["url"]


async def test_a_child_token_is_told_that_it_cannot_change_second_factors(server):
    await server.policy("p", 'path "auth/token/create" { capabilities = ["update"] }')
    child = await server.token(by=await session(server))
    for path in ("status", "passkeys"):
        reason = (await server.call("read", SELF + path, token=child)).data["unavailable_reason"]
        assert reason == NOT_A_DIRECT_LOGIN


async def test_a_user_of_an_external_provider_cannot_add_an_app(server):
    token = await session(server)
    await server.enforce(mfa_method_ids=[await server.create("duo", "duo", **DUO)], auth_method_types="userpass")
    assert "an administrator manages" in (await status(server, token))["unavailable_reason"]


async def test_a_single_sign_on_user_is_referred_to_the_identity_provider(server):
    await server.call("update", "sys/auth/oidc", {"type": "oidc"})
    accessor = (await server.call("read", "sys/auth")).data["oidc/"]["accessor"]
    alias = {"name": "ann", "mount_accessor": accessor, "canonical_id": server.ann}
    await server.call("update", "identity/entity-alias", alias)
    entry = TokenEntry("", ("default",), "auth/oidc/oidc/callback", server.clock.time(), entity_id=server.ann)
    _, token = await server.tenant.store.run(lambda txn: server.tenant.tokens.create(txn, entry))
    assert "your identity provider is responsible" in (await status(server, token))["unavailable_reason"]
