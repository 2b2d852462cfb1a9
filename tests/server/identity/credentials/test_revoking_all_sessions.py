"""Revoking all sessions of a user."""

import bcrypt

_QUICK_HASH = bcrypt.hashpw(b"secret", bcrypt.gensalt(4)).decode()


def log_in_again(api):
    return api.write("auth/userpass/login/ann", {"password": "secret"}, "").auth["client_token"]


def test_a_stolen_batch_token_is_revoked(api):
    ann = api.log_in("ann", token_type="batch")
    api.write(f"identity/entity/id/{ann['entity_id']}/reset-password")
    assert not api.accepts(ann["client_token"])


def test_the_batch_tokens_of_the_caller_and_of_others_stay_valid(api):
    api.policy("own", {"auth/userpass/users/ann/change-password": ["update"]})
    ann, bob = (api.log_in(name, token_type="batch", token_policies="own") for name in ("ann", "bob"))
    change = {"password": "secret", "new_password": "another"}
    api.write("auth/userpass/users/ann/change-password", change, ann["client_token"])
    assert api.accepts(ann["client_token"])
    assert api.accepts(bob["client_token"])
    assert api.read("auth/token/lookup-self", ann["client_token"])["orphan"]


def move_alias(api, entity):
    """Move an entity's alias to a new entity, and return that."""
    (alias,) = api.read(f"identity/entity/id/{entity}")["aliases"]
    target = api.write("identity/entity").data["id"]
    api.write(f"identity/entity-alias/id/{alias['id']}", {"canonical_id": target})
    return target


def test_a_reset_revokes_the_session_from_before_the_alias_moved(api):
    ann = api.log_in("ann")
    api.write(f"identity/entity/id/{move_alias(api, ann['entity_id'])}/reset-password")
    assert not api.accepts(ann["client_token"])


def test_a_session_outlasts_a_move_of_its_alias_and_the_reset_of_another_user(api):
    ann, bob = api.log_in("ann"), api.log_in("bob")
    move_alias(api, ann["entity_id"])
    api.write(f"identity/entity/id/{move_alias(api, bob['entity_id'])}/reset-password")
    assert api.accepts(ann["client_token"])


def help_desk(api):
    """Return a token that may manage users, but may not use auth/token/revoke-accessor."""
    everything = ["create", "read", "update"]
    api.policy("desk", dict.fromkeys(("identity/*", "auth/userpass/*", "sys/policies/acl/*"), everything))
    return api.write("auth/token/create", {"policies": ["desk"]}).auth["client_token"]


def test_a_revocation_that_may_not_revoke_batch_tokens_says_so(api):
    ann = api.log_in("ann", token_type="batch")
    reply = api.call("POST", f"identity/entity/id/{ann['entity_id']}/sessions/revoke", {"all": True}, help_desk(api))
    assert api.accepts(ann["client_token"])
    assert reply.warnings


def test_revoking_no_sessions_needs_no_permission_for_accessors(api):
    ann = api.log_in("ann")
    api.write("auth/token/revoke-self", token=ann["client_token"])
    reply = api.write(f"identity/entity/id/{ann['entity_id']}/sessions/revoke", {"all": True}, help_desk(api))
    assert (reply.data["revoked_sessions"], reply.data.get("batch_tokens_kept")) == (0, None)


def test_the_permission_for_one_accessor_revokes_that_session_and_no_batch_token(api):
    ann, bob, batch = api.log_in("ann"), api.log_in("bob"), api.log_in("ann", token_type="batch")
    api.policy("desk", {"identity/*": ["update"]})
    for auth in (bob, ann):
        rule = f'capabilities = ["update"]\nallowed_parameters = {{ accessor = ["{auth["accessor"]}"] }}'
        api.write("sys/policies/acl/one", {"policy": f'path "auth/token/revoke-accessor" {{\n{rule}\n}}'})
        path = f"identity/entity/id/{auth['entity_id']}/sessions/revoke"
        reply = api.call("POST", path, {"all": True}, api.token("desk", "one"))
    assert not api.accepts(bob["client_token"])
    assert api.accepts(batch["client_token"])
    assert reply.status == 403 or reply.warnings


def test_the_same_caller_still_resets_the_password_of_a_user_with_batch_tokens(api):
    ann = api.log_in("ann", token_type="batch")
    api.write(f"identity/entity/id/{ann['entity_id']}/reset-password", token=help_desk(api))


def test_many_sessions_do_not_exceed_a_rate_limit(api):
    ann = api.log_in("ann")
    api.write("auth/userpass/users/ann", {"password_hash": _QUICK_HASH})
    for _ in range(10):
        log_in_again(api)
    api.write("sys/quotas/rate-limit/all", {"rate": 5, "interval": "1h"})
    api.call("POST", f"identity/entity/id/{ann['entity_id']}/sessions/revoke", {"all": True})
    assert api.call("GET", "auth/token/lookup-self", token=ann["client_token"]).status == 403


def test_few_sessions_are_counted_exactly(api):
    api.policy("parent", {"auth/token/create": ["update"]})
    ann = api.log_in("ann", token_policies="parent")
    api.write("auth/token/create", token=log_in_again(api))
    reply = api.write(f"identity/entity/id/{ann['entity_id']}/sessions/revoke", {"all": True})
    assert (reply.data["revoked_sessions"], reply.warnings) == (2, [])
    assert len(api.require("LIST", "auth/token/accessors").data["keys"]) == 1
