"""Which credentials outlive a user or an account."""

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.oidc_application import Application, log_in_with_role
from caveau.tests.support.peers import caveau_server


@pytest.fixture
def restoring_api(tmp_path):
    """A server whose disabled mounts can be restored."""
    (config := tmp_path / "server.hcl").write_text('keep_deleted_for = "1h"')
    with caveau_server(f"-config={config}") as server:
        yield Api(server)


def credentials_after(api, *updates):
    """Update the entity of a user, and return whether their access token and invitation are still valid."""
    app, login = Application(api), api.log_in("ann")
    tokens = app.log_in(login["client_token"])
    invited = api.write("identity/user", {"name": "bob"}).data
    for update in updates:
        for entity_id in (login["entity_id"], invited["invitation"]["token"].rpartition(".")[0]):
            api.write(f"identity/entity/id/{entity_id}", update)
    api.log_in("ann")  # writes the same password again
    return [app.knows_user(tokens), api.call("POST", "identity/invitation/lookup", invited["invitation"], "").ok]


def test_enabling_a_user_revives_no_credentials(api):
    assert credentials_after(api, {"disabled": True}, {"disabled": False}) == [False, False]


def test_updating_a_user_revokes_no_credentials(api):
    assert credentials_after(api, {"disabled": False, "policies": "a", "metadata": {"b": "c"}}) == [True, True]


def test_a_restored_mount_admits_no_offboarded_user(restoring_api):
    api = restoring_api
    entity_id = api.log_in("ann")["entity_id"]
    api.require("DELETE", "sys/auth/userpass")
    api.write(f"identity/entity/id/{entity_id}/offboard")
    (deletion,) = api.require("LIST", "sys/deletions").data["keys"]
    api.write(f"sys/deletions/{deletion}/restore")
    assert not api.call("POST", "auth/userpass/login/ann", {"password": "secret"}, "").ok


def test_offboarding_needs_no_permission_for_a_disabled_mount(restoring_api):
    api = restoring_api
    entity = f"identity/entity/id/{api.log_in('ann')['entity_id']}"
    api.require("DELETE", "sys/auth/userpass")
    api.policy("desk", {"identity/entity/*": ["read", "update", "delete"], "auth/token/revoke-accessor": ["update"]})
    api.write(f"{entity}/offboard", token=api.token("desk"))
    assert api.call("GET", entity).status == 404


ACCOUNTS = {"auth/userpass/users/ann": lambda api: api.log_in("ann"), "auth/approle/role/robot": log_in_with_role}


def renews(api, login):
    return api.call("POST", "auth/token/renew-self", {}, login["client_token"]).ok


def test_a_recreated_account_renews_no_old_token(api):
    logins = [log_in(api) for log_in in ACCOUNTS.values()]
    for path, log_in in ACCOUNTS.items():
        api.require("DELETE", path)
        log_in(api)
    renewed = [renews(api, login) for login in logins]
    assert renewed == [False, False]


def test_an_updated_account_renews_its_tokens(api):
    for path, log_in in ACCOUNTS.items():
        login = log_in(api)
        api.write(path, {"token_ttl": "1h", "password": "other"})
        assert renews(api, login)


def outlives_its_creator(api, **role):
    api.policy("jobs", {"auth/token/create/job": ["update"]})
    api.write("auth/token/roles/job", {"allowed_entity_aliases": "job", **role})
    creator = api.log_in("ann", token_policies="jobs")
    token = api.write("auth/token/create/job", {"entity_alias": "job"}, creator["client_token"]).auth["client_token"]
    assert api.accepts(token)
    api.write(f"identity/entity/id/{creator['entity_id']}", {"disabled": True})
    return api.accepts(token)


def test_a_child_token_ends_with_its_creator(api):
    assert not outlives_its_creator(api)


def test_an_orphan_token_outlives_its_creator(api):
    assert outlives_its_creator(api, orphan=True)


def change_password(api):
    """Return whether another session with the password, and one of the same entity with an AppRole, stay valid."""
    api.policy("own", {"auth/userpass/users/ann/change-password": ["update"]})
    own, other, robot = api.log_in("ann", token_policies="own"), api.log_in("ann"), log_in_with_role(api)
    api.write("identity/entity/merge", {"from_entity_ids": robot["entity_id"], "to_entity_id": own["entity_id"]})
    body = {"password": "secret", "new_password": "other"}
    api.write("auth/userpass/users/ann/change-password", body, own["client_token"])
    return api.accepts(other["client_token"]), api.accepts(robot["client_token"])


def test_a_password_change_spares_other_auth_methods(api):
    _, has_role_session = change_password(api)
    assert has_role_session


def test_a_password_change_revokes_the_other_password_sessions(api):
    has_password_session, _ = change_password(api)
    assert not has_password_session
