"""Who may change a user's logins, second factors and passkeys."""

import subprocess

import cbor2
import pytest
from caveau.tests.server.identity.passkeys.authenticator import Authenticator, encode
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, caveau_server
from caveau.tests.support.second_factors import (
    SELF,
    TOTP,
    accept_with_passkey,
    accessor,
    add_passkey,
    add_user,
    enable_app,
    help_desk,
    passkey_login,
    start_login,
    user_with_passkey,
)


def user_with_app(api):
    auth = api.log_in("ann")
    assert enable_app(api, auth["client_token"]).ok
    return auth


def new_method(api):
    return api.write(TOTP, {"issuer": "Example"}).data["method_id"]


def enforce(api, *methods, **targets):
    body = {"mfa_method_ids": methods, **(targets or {"auth_method_types": "userpass"})}
    api.write("identity/mfa/login-enforcement/staff", body)


def passkey_only_user(api, device):
    assert accept_with_passkey(api, add_user(api), device)
    return passkey_login(api, device).auth["client_token"]


def proof(api, token, device):
    return {"current_passkey": device.sign(api.write(f"{SELF}/passkeys/challenge", token=token).data)}


# Entities and aliases


def test_a_help_desk_cannot_remove_2fa_by_deleting_the_entity(api):
    api.call("DELETE", f"identity/entity/id/{user_with_app(api)['entity_id']}", token=help_desk(api))
    assert not start_login(api)["client_token"]


def test_a_help_desk_offboards_a_user_with_2fa(api):
    auth = user_with_app(api)
    entity = f"identity/entity/id/{auth['entity_id']}"
    api.write(f"{entity}/offboard", token=help_desk(api))
    assert not api.accepts(auth["client_token"])
    assert api.call("GET", entity).status == api.call("GET", "auth/userpass/users/ann").status == 404


def test_a_tool_manages_the_identities_of_a_mount_that_requires_mfa(api):
    api.write("sys/auth/userpass", {"type": "userpass"})
    enforce(api, new_method(api))
    tool, entities, aliases = help_desk(api), [], []
    for name in ("ann", "bob", "cat"):
        api.write(f"auth/userpass/users/{name}", {"password": "secret"})
        created = api.write("identity/entity-alias", {"name": name, "mount_accessor": accessor(api)}, tool).data
        entities.append(created["canonical_id"])
        aliases.append(f"identity/entity-alias/id/{created['id']}")
    api.write(aliases[0], {"name": "anne"}, tool)
    api.require("DELETE", aliases[1], token=tool)
    api.write("identity/entity/merge", {"from_entity_ids": entities[2:], "to_entity_id": entities[1]}, tool)
    api.require("DELETE", f"identity/entity/id/{entities[1]}", token=tool)
    assert not any(start_login(api, name)["client_token"] for name in ("ann", "bob", "cat"))


def test_an_enforcement_can_be_written_back_after_a_merge(api):
    ann, other = api.log_in("ann")["entity_id"], api.write("identity/entity", {"name": "other"}).data["id"]
    enforce(api, new_method(api), identity_entity_ids=[ann])
    api.write("identity/entity/merge", {"from_entity_ids": [ann], "to_entity_id": other})
    stored = api.read("identity/mfa/login-enforcement/staff")
    body = {name: stored[name] for name in ("mfa_method_ids", "identity_entity_ids")}
    assert api.call("POST", "identity/mfa/login-enforcement/copy", body).ok


def test_an_export_names_the_entity_that_a_merge_left(api, tmp_path):
    ann, bob = (api.log_in(name)["entity_id"] for name in ("ann", "bob"))
    api.require("DELETE", f"identity/entity-alias/id/{api.read(f'identity/entity/id/{bob}')['aliases'][0]['id']}")
    enforce(api, new_method(api), identity_entity_ids=[ann])
    api.write("identity/entity/merge", {"from_entity_ids": [ann], "to_entity_id": bob})
    environment = {"HOME": str(tmp_path), "VAULT_ADDR": api.server.address, "VAULT_TOKEN": api.server.token}
    subprocess.run([*CAVEAU, "export", tmp_path / "export"], env=environment, check=True)
    text = "".join(file.read_text() for file in (tmp_path / "export").rglob("*.yaml"))
    name = api.read(f"identity/entity/id/{bob}")["name"]
    assert f"identity/entity/name/{name}:" in text
    assert ann not in text


# A user's own factors


def test_a_token_alone_adds_no_second_key(api):
    api.policy("keys", {f"{TOTP}/generate": ["update"]})
    stolen, first, spare = api.log_in("ann", token_policies="keys")["client_token"], new_method(api), new_method(api)
    api.write(f"{TOTP}/generate", {"method_id": first}, stolen)
    enforce(api, first, spare)
    assert not api.call("POST", f"{TOTP}/generate", {"method_id": spare}, stolen).ok


def test_a_user_generates_their_first_key(api):
    api.policy("keys", {f"{TOTP}/generate": ["update"]})
    token, method = api.log_in("ann", token_policies="keys")["client_token"], new_method(api)
    enforce(api, method)
    assert api.write(f"{TOTP}/generate", {"method_id": method}, token).data["url"]


def generate_despite_deny(api, denied):
    api.policy("shared", {denied: ["deny"]})
    add_user(api, password="secret", policies=["shared"])
    (method,) = api.require("LIST", TOTP).data["keys"]
    return api.call("POST", f"{TOTP}/generate", {"method_id": method}, start_login(api)["client_token"])


def test_a_shared_account_cannot_enroll_a_key(api):
    generate_despite_deny(api, f"{SELF}/*")
    assert start_login(api)["client_token"]


def test_a_rule_for_generate_overrides_a_broad_deny(api):
    assert generate_despite_deny(api, "identity/*").data["url"]


def test_a_token_alone_adds_no_app_to_a_passkey_user(api):
    assert not enable_app(api, passkey_only_user(api, Authenticator())).ok


def test_a_passkey_user_adds_an_app_with_the_passkey(api):
    token = passkey_only_user(api, device := Authenticator())
    assert enable_app(api, token, **proof(api, token, device)).ok


def test_a_user_with_a_password_and_a_passkey_adds_an_app_without_the_passkey(api):
    assert enable_app(api, user_with_passkey(api, Authenticator())["client_token"]).ok


def generate_as_reader(api, path):
    api.policy("reader", {path: ["read", "list"]})
    return api.call("POST", f"{SELF}/generate", token=api.log_in("ann", token_policies="reader")["client_token"])


def test_a_reader_of_identities_turns_on_2fa(api):
    assert generate_as_reader(api, "identity/*").ok


def test_a_read_only_rule_for_self_service_still_blocks_changes(api):
    assert generate_as_reader(api, f"{SELF}/*").status == 403


# Moved auth mounts


def own_sessions(api, mount, token):
    return api.call("LIST", f"sys/leases/lookup/auth/{mount}/login/ann/", token=token)


def test_a_user_of_a_moved_mount_cannot_reach_a_namesake(api):
    add_user(api, password="secret")
    api.write("sys/remount", {"from": "auth/userpass", "to": "auth/people"})
    api.log_in("ann")
    token = start_login(api, mount="people")["client_token"]
    statuses = [own_sessions(api, mount, token).status for mount in ("people", "userpass")]
    assert statuses == [200, 403]


def test_a_move_leaves_an_edited_policy_alone(api):
    add_user(api, password="secret")
    path = "sys/policies/acl/userpass-own-login"
    edited = api.read(path)["policy"] + 'path "secret/*" { capabilities = ["read"] }\n'
    api.write(path, {"policy": edited})
    api.write("sys/remount", {"from": "auth/userpass", "to": "auth/people"})
    assert api.read(path)["policy"] == edited


# Passkeys and invitations


def test_recreating_an_account_keeps_its_passkeys(api):
    user_with_passkey(api, Authenticator())
    enforce(api, "passkey")
    desk = help_desk(api)
    api.require("DELETE", "auth/userpass/users/ann", token=desk)
    api.write("auth/userpass/users/ann", {"password": "secret"}, desk)
    assert start_login(api)["mfa_requirement"].get("passkey")


def test_a_reset_ends_passkey_logins_and_invites_the_user(api):
    auth = user_with_passkey(api, lost := Authenticator())
    user = api.write(f"identity/entity/id/{auth['entity_id']}/reset-password", token=help_desk(api)).data
    assert not passkey_login(api, lost).ok
    assert accept_with_passkey(api, user, new := Authenticator())
    assert passkey_login(api, new).auth["client_token"]


def test_a_help_desk_cannot_create_a_required_passkey_through_a_reset(api):
    entity_id = add_user(api, password="secret")["entity_id"]
    enforce(api, "passkey")
    user = api.write(f"identity/entity/id/{entity_id}/reset-password", token=help_desk(api)).data
    assert not accept_with_passkey(api, user, Authenticator())


def test_a_help_desk_invites_a_new_user_who_needs_a_passkey(api):
    add_user(api)
    enforce(api, "passkey")
    user = api.write("identity/user", {"name": "bob"}, help_desk(api)).data
    assert accept_with_passkey(api, user, device := Authenticator())
    assert passkey_login(api, device).auth["client_token"]


class WithExtensions(Authenticator):
    extensions = b""

    def _authenticator_data(self, rp_id, flags=0):
        return super()._authenticator_data(rp_id, flags | (0x80 if self.extensions else 0)) + self.extensions


def second_factor_is_accepted(api, **attributes):
    user_with_passkey(api, device := WithExtensions())
    enforce(api, "passkey")
    vars(device).update(attributes)
    requirement = start_login(api)["mfa_requirement"]
    payload = {"passkey": [device.sign(requirement["passkey"]["options"])]}
    body = {"mfa_request_id": requirement["mfa_request_id"], "mfa_payload": payload}
    return api.call("POST", "sys/mfa/validate", body, "").ok


@pytest.mark.parametrize(
    "attributes",
    [{"user_handle": encode(b"someone-else")}, {"extensions": b"\xa1\x61x\xc2\x49\x01" + bytes(8)}],
    ids=["foreign handle", "CBOR tag"],
)
def test_an_invalid_passkey_response_is_rejected(api, attributes):
    assert not second_factor_is_accepted(api, **attributes)


def test_a_security_key_without_a_handle_may_send_extensions(api):
    extensions = cbor2.dumps({"uvm": [[2, 4, 2]], "credBlob": True, "hmac-secret": bytes(32)})
    assert second_factor_is_accepted(api, user_handle=None, extensions=extensions)


def test_a_public_suffix_is_no_rp_id(api):
    reply = api.call("POST", "identity/passkey/config", {"origins": "https://vault.home.arpa", "rp_id": "home.arpa"})
    assert not reply.ok


def test_a_private_parent_domain_is_an_rp_id(api):
    for rp_id in ("vault.home.arpa", "home.lan", "example.com", "me.duckdns.org"):
        api.write("identity/passkey/config", {"origins": f"https://node1.{rp_id}", "rp_id": rp_id})


def test_the_only_way_to_log_in_cannot_be_removed(api):
    token = passkey_only_user(api, device := Authenticator())
    api.call("POST", f"{SELF}/passkeys/remove", {"id": device.id, **proof(api, token, device)}, token)
    assert passkey_login(api, device).ok


def test_a_user_without_a_password_replaces_their_passkey(api):
    token, new = passkey_only_user(api, old := Authenticator()), Authenticator()
    add_passkey(api, token, new, **proof(api, token, old))
    api.write(f"{SELF}/passkeys/remove", {"id": old.id, **proof(api, token, old)}, token)
    assert [passkey_login(api, device).ok for device in (old, new)] == [False, True]


# Disabled auth mounts


@pytest.fixture
def disabled(tmp_path):
    """A server on which 2FA was required for userpass before it was disabled. The mount "other" is enabled."""
    (config := tmp_path / "server.hcl").write_text('keep_deleted_for = "1h"\n')
    with caveau_server(f"-config={config}") as server:
        api = Api(server)
        api.log_in("ann")
        api.write("identity/mfa/require", {"mount_accessor": accessor(api)})
        api.require("DELETE", "sys/auth/userpass")
        api.write("sys/auth/other", {"type": "userpass"})
        api.write("auth/other/users/ann", {"password": "secret"})
        yield api


def test_a_restored_mount_still_requires_2fa(disabled):
    disabled.write("identity/mfa/require", {"mount_accessor": accessor(disabled, "other")})
    (deletion,) = disabled.require("LIST", "sys/deletions").data["keys"]
    disabled.write(f"sys/deletions/{deletion}/restore")
    assert not start_login(disabled)["client_token"]


def test_the_requirement_of_another_mount_can_be_turned_on_and_off(disabled):
    for required in (True, False):
        disabled.write("identity/mfa/require", {"mount_accessor": accessor(disabled, "other"), "required": required})
        assert bool(start_login(disabled, mount="other")["client_token"]) != required


# Spellings, and purged auth mounts


def respell(api, auth, name, token):
    (alias,) = api.read(f"identity/entity/id/{auth['entity_id']}")["aliases"]
    api.write(f"identity/entity-alias/id/{alias['id']}", {"name": name}, token)


def test_a_respelled_alias_keeps_the_protection_of_its_entity(api):
    auth, desk = api.log_in("kate"), help_desk(api)
    assert enable_app(api, auth["client_token"]).ok
    respell(api, auth, "\N{KELVIN SIGN}ate", desk)
    api.call("DELETE", f"identity/entity/id/{auth['entity_id']}", token=desk)
    assert not start_login(api, "kate")["client_token"]


def test_a_help_desk_deletes_the_entity_of_a_deleted_account_with_any_alias(api):
    auth, desk = api.log_in("kate"), help_desk(api)
    assert enable_app(api, auth["client_token"]).ok
    respell(api, auth, "\N{KELVIN SIGN}ate", desk)
    api.require("DELETE", "auth/userpass/users/kate", token=desk)
    api.require("DELETE", f"identity/entity/id/{auth['entity_id']}", token=desk)


def link_after_purge(api, type_):
    """Purge the auth mount of a user with 2FA, and return whether a help desk can give them a login of this type."""
    auth, desk = user_with_app(api), help_desk(api)
    api.require("DELETE", "sys/auth/userpass")
    api.write("sys/auth/new", {"type": type_})
    alias = {"name": "ann", "mount_accessor": accessor(api, "new"), "canonical_id": auth["entity_id"]}
    return api.call("POST", "identity/entity-alias", alias, desk).ok


def test_a_key_protects_a_user_whose_auth_mount_was_purged(api):
    assert not link_after_purge(api, "approle")


def test_a_help_desk_links_a_login_that_needs_the_key_after_a_purge(api):
    assert link_after_purge(api, "userpass")


def test_a_help_desk_links_the_first_login_of_a_user_whose_key_was_issued_in_advance(api):
    method, entity = new_method(api), api.write("identity/entity", {"name": "ann"}).data["id"]
    enforce(api, method, auth_method_accessors=accessor(api, "token"))
    api.write(f"{TOTP}/admin-generate", {"method_id": method, "entity_id": entity})
    api.write("sys/auth/userpass", {"type": "userpass"})
    alias = {"name": "ann", "mount_accessor": accessor(api), "canonical_id": entity}
    api.write("identity/entity-alias", alias, help_desk(api))
