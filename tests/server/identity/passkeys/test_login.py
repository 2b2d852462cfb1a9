"""The configuration of passkeys, and the passwordless login."""

import asyncio
import json

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied, RateLimited
from caveau.server.identity.passkeys import challenges
from caveau.tests.server.identity.accounts import PASSWORD, add_user, log_in
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator, encode

CONFIG = "identity/passkey/config"


async def assert_rejected(login):
    with pytest.raises(InvalidRequest, match=r"^invalid passkey$"):
        await login


async def test_the_token_is_that_of_a_password_login(server):
    device = await server.add_passkey()
    settings = {
        "token_policies": "app",
        "token_ttl": 60,
        "token_explicit_max_ttl": 90,
        "token_bound_cidrs": "127.0.0.0/8",
    }
    await server.call("update", "auth/userpass/users/ann", settings)
    token = (await server.passkey_login(device))["client_token"]
    with_passkey, with_password = await server.lookup(token), await server.lookup(await log_in(server, "ann"))
    assert with_passkey | {"id": "", "accessor": ""} == with_password | {"id": "", "accessor": ""}
    assert (await server.call("update", "auth/token/renew-self", token=token)).auth["lease_duration"] == 60
    sessions = (await server.call("read", f"identity/entity/id/{server.ann}/sessions")).data["sessions"]
    assert with_passkey["accessor"] in [session["accessor"] for session in sessions]
    await assert_rejected(server.passkey_login(device, remote_address="192.0.2.1"))


async def test_a_locked_or_disabled_user_is_denied(server):
    device = await server.add_passkey()
    for _ in range(5):
        with pytest.raises(InvalidRequest):
            await log_in(server, "ann", "wrong")
    with pytest.raises(PermissionDenied):
        await server.passkey_login(device)
    await server.call("update", f"sys/locked-users/{server.accessor}/unlock/ann")
    assert (await server.passkey_login(device))["client_token"]
    await server.call("update", f"identity/entity/id/{server.ann}", {"disabled": True})
    with pytest.raises(PermissionDenied):
        await server.passkey_login(device)


async def test_the_quota_of_the_auth_mount_applies(server):
    device = await server.add_passkey()
    await server.call("update", "sys/quotas/rate-limit/one", {"path": "auth/userpass/", "rate": 1, "interval": "1h"})
    await server.passkey_login(device)
    with pytest.raises(RateLimited):
        await server.passkey_login(device)


async def test_a_challenge_works_once_even_for_concurrent_requests(server):
    credential = await server.signed(await server.add_passkey())
    results = await asyncio.gather(*(server.send(credential) for _ in range(4)), return_exceptions=True)
    assert sorted(type(result).__name__ for result in results) == ["InvalidRequest"] * 3 + ["dict"]
    await server.seal()  # like a change of leader, this discards the used challenges
    await server.unseal()
    await assert_rejected(server.send(credential))


async def test_a_login_records_its_use_and_leaves_other_challenges_valid(server):
    device = await server.add_passkey()
    first, second = await server.signed(device), await server.signed(device)
    await server.send(first)
    assert (await server.passkeys())[0]["last_use_time"]
    assert (await server.send(second))["client_token"]


async def test_a_challenge_expires(server):
    credential = await server.signed(await server.add_passkey())
    server.clock.advance(301)
    await assert_rejected(server.send(credential))


async def test_a_used_challenge_stays_invalid_when_the_memory_for_them_is_full(server, monkeypatch):
    monkeypatch.setattr(challenges, "_MAX_USED_CHALLENGES", 2)
    device, credentials = await server.add_passkey(), []
    for _ in range(5):
        server.clock.advance(1)
        credentials.append(await server.signed(device))
        await server.send(credentials[-1])
    for credential in credentials:
        await assert_rejected(server.send(credential))


async def test_all_failures_look_the_same_and_store_nothing(server):
    device, stranger = await server.add_passkey(), Authenticator()
    forged = Authenticator()
    forged.id, forged.user_handle, stranger.user_handle = device.id, device.user_handle, encode(b"no-such-entity")
    options, valid = await server.post("identity/passkey/challenge"), await server.signed(device)
    stored = await server.plain()
    for credential in (
        await server.signed(stranger),
        await server.signed(forged),
        await server.signed(device, origin="https://other.example.com"),
        await server.signed(device, crossOrigin=True),
        await server.signed(device, type="webauthn.create"),
        await server.signed(device, challenge=encode(b"my own")),
        await server.signed(device, padding="x" * 20_000),
        device.sign(options | {"rpId": "example.com"}),
        (await server.proof(device))["current_passkey"],
        *(
            valid | {"response": valid["response"] | {name: value}}
            for name in valid["response"]
            for value in (1, "", "Li4v")
        ),
        {},
    ):
        await assert_rejected(server.send(credential, headers={"Host": "other.example.com"}))
    assert await server.plain() == stored
    assert (await server.send(valid))["client_token"]


async def test_the_authenticator_must_verify_the_user(server):
    device, key_without_pin = await server.add_passkey(), await server.add_passkey(Authenticator(verifies=False))
    assert [passkey["passwordless"] for passkey in await server.passkeys()] == [True, False]
    device.verifies, key_without_pin.verifies = False, True
    await assert_rejected(server.passkey_login(device))
    await assert_rejected(server.passkey_login(key_without_pin))


async def test_a_clone_with_an_older_signature_counter_is_rejected(server):
    device = await server.add_passkey(Authenticator(counts=True))
    await server.passkey_login(device)
    device.counter = 0
    await assert_rejected(server.passkey_login(device))


@pytest.mark.parametrize("path", ["auth/userpass/users/ann", "auth/userpass/users/ann/password"])
async def test_overwriting_a_password_unbinds_passkeys_only_if_it_differs(server, path):
    device = await server.add_passkey()
    await server.call("update", path, {"password": PASSWORD})
    assert (await server.passkey_login(device))["client_token"]
    await server.call("update", path, {"password": "reset"})
    await assert_rejected(server.passkey_login(device))


@pytest.mark.parametrize("action", ["lost-phone", "offboard"])
async def test_account_recovery_and_offboarding_remove_passkeys(server, action):
    device = await server.add_passkey()
    await server.call("update", f"identity/entity/id/{server.ann}/{action}")
    await assert_rejected(server.passkey_login(device))
    assert await server.tenant.identity.passkeys.of(server.tenant.store, server.ann) == ()


async def test_a_passkey_follows_a_merge_but_not_an_alias_for_another_account(server):
    device = await server.add_passkey()
    target = (await server.post("identity/entity", server.root, name="target"))["id"]
    await server.post("identity/entity/merge", server.root, from_entity_ids=[server.ann], to_entity_id=target)
    assert (await server.passkey_login(device))["entity_id"] == target
    await server.call("update", "auth/userpass/users/admin", {"password": "p"})
    (alias,) = (await server.call("read", f"identity/entity/id/{target}")).data["aliases"]
    await server.post(
        f"identity/entity-alias/id/{alias['id']}", server.root, name="admin", mount_accessor=server.accessor
    )
    await assert_rejected(server.passkey_login(device))


async def test_a_namespace_inherits_the_configuration_but_not_passkeys_or_challenges(server):
    device, team = await server.add_passkey(), {"namespace": "team/"}
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/auth/userpass", {"type": "userpass"}, **team)
    invitation = {
        "token": (await server.call("update", "identity/user", {"name": "ann"}, **team)).data["invitation"]["token"]
    }
    options = (await server.call("update", "identity/invitation/passkey-options", invitation, "", **team)).data
    member = Authenticator()
    await server.call(
        "update", "identity/invitation/accept", invitation | {"credential": member.create(options)}, "", **team
    )
    options = (await server.call("update", "identity/passkey/challenge", {}, "", **team)).data
    await assert_rejected(server.send(device.sign(options), **team))
    await assert_rejected(server.send(device.sign(options)))
    await assert_rejected(server.passkey_login(member))
    token = (await server.send(member.sign(options), **team))["client_token"]
    assert (await server.call("read", "auth/token/lookup-self", token=token, **team)).data["namespace_path"] == "team/"


async def test_passkeys_stop_and_resume_with_the_configuration(server):
    device = await server.add_passkey()
    credential = await server.signed(device)
    await server.call("delete", CONFIG)
    assert (await server.call("read", "identity/passkey/status", token="")).data == {"enabled": False, "origins": ()}
    await assert_rejected(server.send(credential))
    await server.call("update", CONFIG, {"origins": "HTTPS://Vault.Example.com:443/ui/"})
    assert (await server.call("read", CONFIG)).data == {"origins": (ORIGIN,), "rp_id": "vault.example.com"}
    assert (await server.passkey_login(device))["client_token"]
    assert "no longer work" in (await server.call("update", CONFIG, {"rp_id": "example.com"})).warnings[0]
    await assert_rejected(server.passkey_login(device))


async def test_origins_at_which_browsers_offer_no_passkeys_are_rejected(server):
    for config, message in (
        ({"origins": "https://192.168.1.2:8200"}, "IP address"),
        ({"origins": "https://[::1]"}, "IP address"),
        ({"origins": "http://vault.example.com"}, "only over HTTPS"),
        ({"origins": "vault.example.com"}, "must be a URL"),
        ({"origins": "https://vault.example.com:port"}, "not a valid URL"),
        ({"origins": "https://myvault.example.com"}, "not in the domain"),
        ({"rp_id": "com"}, "not in the domain"),
        ({"origins": "https://vault.home.arpa", "rp_id": "home.arpa"}, "public suffix"),
        ({"origins": "https://vault.me.duckdns.org", "rp_id": "duckdns.org"}, "public suffix"),
        ({"origins": []}, "1 to 20"),
    ):
        with pytest.raises(InvalidRequest, match=message):
            await server.call("update", CONFIG, config)


@pytest.mark.parametrize(("host", "rp_id"), [("nas", "nas"), ("a.vault.home.arpa", "vault.home.arpa")])
async def test_names_on_a_home_network_are_accepted(server, host, rp_id):
    await server.call("update", CONFIG, {"origins": f"https://{host}", "rp_id": rp_id})
    assert (await server.post("identity/passkey/challenge"))["rpId"] == rp_id


async def test_a_passkey_cannot_log_in_as_another_user(server):
    device = await server.add_passkey()
    device.user_handle = encode((await add_user(server, "bob")).encode())
    await assert_rejected(server.passkey_login(device))


async def test_the_audit_log_names_the_account_but_not_the_token(server, tmp_path):
    device, log = await server.add_passkey(), tmp_path / "audit.log"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    token = (await server.passkey_login(device))["client_token"]
    text = await asyncio.to_thread(log.read_text)
    responses = [entry for entry in map(json.loads, text.splitlines()) if entry["type"] == "response"]
    logins = {entry["request"]["path"]: entry["response"]["auth"]["entity_id"] for entry in responses[-2:]}
    assert logins == {"auth/userpass/login/ann": server.ann, "identity/passkey/login": server.ann}
    assert token not in text


async def test_wrong_passwords_at_a_login_listener_never_block_a_passkey(server):
    device = await server.add_passkey()
    outside = {"login_listener": True, "remote_address": "192.0.2.1"}
    for name in ["ann"] * 5 + [f"user{number}" for number in range(15)]:
        with pytest.raises(InvalidRequest):
            await server.call("update", f"auth/userpass/login/{name}", {"password": "wrong"}, "", **outside)
    with pytest.raises(RateLimited):
        await server.call("update", "auth/userpass/login/ann", {"password": PASSWORD}, "", **outside)
    assert (await server.passkey_login(device, **outside))["client_token"]
