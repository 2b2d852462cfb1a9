"""A webhook acts with its owner's current access."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment
from caveau.tests.support.waiting import until
from caveau.tests.support.webhooks import CONTROL, HOOK, WATCH, receives


@pytest.fixture
def ann(api, webhook_settings):
    """The login of a user who owns a webhook. Root owns another."""
    api.write("sys/policies/acl/watch", {"policy": WATCH})
    auth = api.log_in("ann", token_policies=["watch", "other"])
    api.write(HOOK, webhook_settings, auth["client_token"])
    api.write(CONTROL, webhook_settings)
    return auth


def run(api, home, *arguments, token=""):
    environment = clean_environment(home) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": token or api.server.token}
    subprocess.run([*CAVEAU, *arguments], env=environment, check=True, capture_output=True)


def test_a_removed_policy_stops_a_webhook(api, ann):
    api.write("auth/userpass/users/ann", {"token_policies": ["other"]})
    assert not receives(api)


def test_a_webhook_keeps_what_its_owner_may_still_see(api, ann):
    api.write("auth/userpass/users/ann", {"token_policies": ["watch", "new"]})
    assert receives(api)


def receives_after_rename(api, ann, webhook_settings, name):
    """Rename the user's alias, and return whether their session can then create a webhook that works."""
    (alias,) = api.read(f"identity/entity/id/{ann['entity_id']}")["aliases"]
    api.write(f"identity/entity-alias/id/{alias['id']}", {"name": name})
    api.call("POST", HOOK + "-new", webhook_settings, ann["client_token"])
    return receives(api, hook=HOOK + "-new")


def test_a_renamed_alias_allows_no_new_webhook(api, ann, webhook_settings):
    assert not receives_after_rename(api, ann, webhook_settings, "kim")


def test_a_respelled_alias_allows_a_new_webhook(api, ann, webhook_settings):
    assert receives_after_rename(api, ann, webhook_settings, "Ann")


def sets_url_after_rename(api, ann, webhook_settings, name):
    (alias,) = api.read(f"identity/entity/id/{ann['entity_id']}")["aliases"]
    api.write(f"identity/entity-alias/id/{alias['id']}", {"name": name})
    return api.call("POST", HOOK, {"url": webhook_settings["url"] + "/new"}, ann["client_token"]).ok


def test_a_renamed_alias_allows_no_new_url(api, ann, webhook_settings):
    assert not sets_url_after_rename(api, ann, webhook_settings, "kim")


def test_a_respelled_alias_allows_a_new_url(api, ann, webhook_settings):
    assert sets_url_after_rename(api, ann, webhook_settings, "Ann")


def receives_after_rotation(api, webhook_settings, role_id):
    """Give a role a new role ID, and return whether a login with ``role_id`` can then create a webhook that works."""
    api.write("sys/auth/approle", {"type": "approle"})
    role = {"token_policies": "watch", "bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.0/8"}
    api.write("auth/approle/role/app", role | {"role_id": "leaked"})
    auth = api.write("auth/approle/login", {"role_id": "leaked"}, "").auth
    api.write("auth/approle/role/app/role-id", {"role_id": "rotated"})
    (alias,) = api.read(f"identity/entity/id/{auth['entity_id']}")["aliases"]
    api.write(f"identity/entity-alias/id/{alias['id']}", {"name": "rotated"})
    if role_id == "rotated":
        auth = api.write("auth/approle/login", {"role_id": role_id}, "").auth
    api.call("POST", HOOK + "-new", webhook_settings, auth["client_token"])
    return receives(api, hook=HOOK + "-new")


def test_a_session_from_a_replaced_role_id_creates_no_webhook(api, ann, webhook_settings):
    assert not receives_after_rotation(api, webhook_settings, "leaked")


def test_a_session_from_the_new_role_id_creates_a_webhook(api, ann, webhook_settings):
    assert receives_after_rotation(api, webhook_settings, "rotated")


@pytest.fixture
def batch_token(api, ann):
    return api.log_in("kim", token_policies=["watch"], token_type="batch")["client_token"]


def move_userpass(api):
    api.write("sys/remount", {"from": "auth/userpass", "to": "auth/moved"})
    until(lambda: "moved/" in api.read("sys/auth"))


def test_a_moved_mount_allows_no_lasting_webhook(api, batch_token, webhook_settings):
    move_userpass(api)
    api.call("POST", HOOK + "-new", webhook_settings, batch_token)
    api.write("auth/moved/users/kim", {"token_policies": ["other"]})
    assert not receives(api, hook=HOOK + "-new")


def test_a_batch_webhook_survives_a_move(api, batch_token, webhook_settings):
    api.write(HOOK + "-new", webhook_settings, batch_token)
    move_userpass(api)
    assert receives(api, hook=HOOK + "-new")


def test_a_recovery_stops_the_webhook_of_a_thief(api, ann):
    api.write(f"identity/entity/id/{ann['entity_id']}/reset-password")
    api.write(HOOK, {"enabled": True})
    assert not receives(api)


def test_a_webhook_outlives_routine_changes(api, ann):
    api.write("auth/userpass/users/ann/change-password", {"password": "secret", "new_password": "another"})
    api.write(f"identity/entity/id/{ann['entity_id']}/sessions/revoke", {"all": True})
    assert receives(api)


def change_and_leave(api, webhook_settings, change):
    """Let two users create tokens for one entity. One creates the webhook, and the other changes it and leaves."""
    api.write("auth/token/roles/service", {"allowed_entity_aliases": ["service"]})
    api.policy("service", {"auth/token/create/service": ["update"]})
    for name, body in (("ann", webhook_settings | {"take_over": True}), ("eve", change)):
        login = api.log_in(name, token_policies=["watch", "service"])
        token = api.write("auth/token/create/service", {"entity_alias": "service"}, login["client_token"])
        api.write(HOOK, body, token.auth["client_token"])
    api.write(f"identity/entity/id/{login['entity_id']}/offboard")


def test_a_webhook_stops_with_the_user_who_redirected_it(api, ann, webhook_settings):
    change_and_leave(api, webhook_settings, {"url": webhook_settings["url"] + "eve"})
    assert not receives(api)


def test_a_webhook_outlives_a_user_who_changed_its_other_settings(api, ann, webhook_settings):
    change_and_leave(api, webhook_settings, webhook_settings | {"event_types": ["kv-v2/*"]})
    assert receives(api)


def test_an_export_does_not_hand_a_webhook_to_root(api, ann, tmp_path):
    run(api, tmp_path, "export", tmp_path / "files")
    api.require("DELETE", HOOK)
    run(api, tmp_path, "apply", tmp_path / "files")
    assert not receives(api, "private")


def test_an_export_has_the_own_webhooks(api, ann, tmp_path):
    api.policy("export", {"*": ["read", "list", "sudo"]})
    api.write("sys/policies/acl/watch", {"policy": WATCH.replace('"read"', '"read", "list"')})
    api.write(f"identity/entity/id/{ann['entity_id']}", {"policies": ["export"]})
    run(api, tmp_path, "export", tmp_path / "files", token=ann["client_token"])
    exported = (tmp_path / "files/server.yaml").read_text()
    assert HOOK in exported
    assert CONTROL in exported  # nobody who applies it has more access than root
