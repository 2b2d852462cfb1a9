"""Which approvals count, and how the CLI reports a request that waits for one."""

import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment

SECRET = "secret/data/safe"


@pytest.fixture
def users(api):
    """The logins of ann, who needs the approval of two groups, and of bob, who is in the first."""
    api.write(SECRET, {"data": {"code": "1234"}})
    api.write("auth/token/roles/job", {"allowed_entity_aliases": "job"})
    api.policy("member", {"sys/control-group/authorize": ["update"], "auth/token/create/*": ["update"]})
    for group in ("ops", "security"):
        factor = f'factor "approvers" {{ identity {{ group_names = ["{group}"] }} }}'
        rule = f'capabilities = ["read", "delete"] control_group {{ {factor} }}'
        text = "".join(f'path "{path}" {{ {rule} }}\n' for path in (SECRET, "sys/policies/acl/*"))
        api.write(f"sys/policies/acl/{group}", {"policy": text})
    ann, bob = (api.log_in(name, token_policies="member,ops,security") for name in ("ann", "bob"))
    join(api, "ops", bob)
    return ann, bob


def join(api, group, auth):
    api.write(f"identity/group/name/{group}", {"member_entity_ids": [auth["entity_id"]]})


def is_released(api, requester, approver):
    held = api.require("GET", SECRET, token=requester).body["wrap_info"]
    api.write("sys/control-group/authorize", {"accessor": held["accessor"]}, approver["client_token"])
    return api.call("POST", "sys/wrapping/unwrap", token=held["token"]).ok


def test_one_group_does_not_approve_for_another_with_the_same_factor_name(api, users):
    ann, bob = users
    assert not is_released(api, ann["client_token"], bob)


def test_a_member_of_both_groups_approves_for_both(api, users):
    ann, bob = users
    join(api, "security", bob)
    assert is_released(api, ann["client_token"], bob)


def job_of(api, auth):
    return api.write("auth/token/create/job", {"entity_alias": "job"}, auth["client_token"]).auth["client_token"]


def test_a_user_does_not_approve_the_request_of_their_child_token(api, users):
    _, bob = users
    join(api, "security", bob)
    assert not is_released(api, job_of(api, bob), bob)


def test_a_user_approves_the_request_of_another_users_child_token(api, users):
    ann, bob = users
    join(api, "security", bob)
    assert is_released(api, job_of(api, ann), bob)


def run(home, address, token, *arguments):
    environment = clean_environment(home) | {"VAULT_ADDR": address, "VAULT_TOKEN": token}
    return subprocess.run([*CAVEAU, *arguments], env=environment, capture_output=True, text=True, check=False)


def test_a_command_whose_request_is_held_does_not_succeed(api, users, tmp_path):
    result = run(tmp_path, api.server.address, users[0]["client_token"], "policy", "delete", "member")
    assert result.returncode == 2


def test_a_script_takes_the_token_of_a_held_request(api, users, tmp_path):
    arguments = "kv", "get", "-field=wrapping_token", "secret/safe"
    result = run(tmp_path, api.server.address, users[0]["client_token"], *arguments)
    assert (result.returncode, result.stdout[:4]) == (0, "hvs.")


def reset_and_approve(api, users, *, approves_again):
    """Return whether ann's request is released, which bob has approved before his password was reset."""
    ann, bob = users
    join(api, "security", bob)
    held = api.require("GET", SECRET, token=ann["client_token"]).body["wrap_info"]
    api.write("sys/control-group/authorize", {"accessor": held["accessor"]}, bob["client_token"])
    api.write(f"identity/entity/id/{bob['entity_id']}/reset-password", {"password": "new"})
    if approves_again:
        token = api.write("auth/userpass/login/bob", {"password": "new"}, "").auth["client_token"]
        api.write("sys/control-group/authorize", {"accessor": held["accessor"]}, token)
    return api.call("POST", "sys/wrapping/unwrap", token=held["token"]).ok


def test_an_approval_does_not_outlive_a_password_reset(api, users):
    assert not reset_and_approve(api, users, approves_again=False)


def test_an_approval_after_a_password_reset_counts(api, users):
    assert reset_and_approve(api, users, approves_again=True)
