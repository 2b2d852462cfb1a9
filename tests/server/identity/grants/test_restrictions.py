"""A KV grant never lifts the restriction of a policy."""

import json
import os
import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU

WIFI, DIARY = "secret/data/home/wifi", "secret/data/home/diary"
NEEDS_OPTIONS = 'path "%s" {\n capabilities = ["create", "update"]\n required_parameters = ["options"]\n}\n'


def put(api, *paths):
    for path in paths:
        api.write(path, {"data": {"key": "value"}})


def user(api, name, grants=None, policies=(), **metadata):
    """Create a user whose entity has these grants and policies, and return a token."""
    auth = api.log_in(name)
    api.write(f"identity/entity/id/{auth['entity_id']}", {"name": name, "policies": policies, "metadata": metadata})
    if grants:
        api.write(f"sys/grants/entity/name/{name}", {"grants": grants})
    return auth["client_token"]


def reads(api, token, path):
    return api.call("GET", path, token=token).ok


def writes(api, token, path):
    return api.call("POST", path, {"data": {"key": "new"}}, token).ok


def move(api, source, target, token=None, **params):
    return api.call("POST", "sys/move", {"from": source, "to": target, **params}, token)


def test_a_rule_with_higher_priority_does_not_hide_a_deny_from_a_grant(api):
    put(api, DIARY)
    api.policy("kid", {"secret/+/home/diary": ["deny"], "secret/data/home/*": ["create"]})
    assert not reads(api, user(api, "kid", {"secret/home/": "reader"}, ["kid"]), DIARY)


def test_a_grant_applies_next_to_a_deny_and_a_policy_still_overrides_one(api):
    put(api, WIFI, DIARY)
    api.policy("kid", {"secret/+/home/diary": ["deny"], "secret/data/home/*": ["update"]})
    kid = user(api, "kid", {"secret/home/": "reader"}, ["kid"])
    assert reads(api, kid, WIFI)
    assert writes(api, kid, DIARY)


def test_a_grant_does_not_follow_a_folder_out_from_under_a_deny(api):
    put(api, DIARY)
    api.policy("kid", {"secret/+/home/diary": ["deny"]})
    kid = user(api, "kid", {"secret/home/": "reader"}, ["kid"])
    assert move(api, "secret/home/", "secret/house/").ok
    assert not reads(api, kid, "secret/data/house/diary")


def test_a_grant_follows_if_its_holder_loses_no_restriction(api):
    put(api, DIARY)
    api.policy("other", {"secret/+/home/diary": ["deny"]})
    user(api, "other", policies=["other"])
    api.write("sys/policies/acl/kid", {"policy": NEEDS_OPTIONS % "secret/data/*"})
    kid = user(api, "kid", {"secret/home/": "editor"}, ["kid"])
    assert move(api, "secret/home/", "secret/house/").ok
    assert api.call("POST", "secret/data/house/diary", {"data": {}, "options": {}}, kid).ok


def test_a_remount_does_not_take_a_grant_out_from_under_a_deny(api):
    put(api, DIARY)
    api.policy("kid", {"secret/+/home/diary": ["deny"]})
    kid = user(api, "kid", {"secret/home/": "reader"}, ["kid"])
    api.call("POST", "sys/remount", {"from": "secret", "to": "new"})
    assert not reads(api, kid, "new/data/home/diary")


def test_an_operator_who_may_not_grant_moves_a_mount_whose_new_path_has_the_same_restriction(api):
    put(api, WIFI)
    api.write("sys/policies/acl/kid", {"policy": NEEDS_OPTIONS % "secret/data/*" + NEEDS_OPTIONS % "new/data/*"})
    kid = user(api, "kid", {"secret/home/": "editor"}, ["kid"])
    api.policy("operator", {"sys/remount": ["update", "sudo"]})
    api.write("sys/remount", {"from": "secret", "to": "new"}, api.token("operator"))
    assert api.call("POST", "new/data/home/wifi", {"data": {}, "options": {}}, kid).ok
    assert not writes(api, kid, "new/data/home/wifi")


def list_holders(api, rules):
    user(api, "kid", {"secret/home/": "reader"})
    api.policy("auditor", {"identity/entity/name/*": ["list"]} | rules)
    return api.call("LIST", "sys/grants/entity/name", token=api.token("auditor")).body.get("data", {}).get("keys")


def test_the_list_of_holders_omits_those_whose_grants_the_caller_may_not_read(api):
    assert not list_holders(api, {})


def test_a_caller_who_may_read_grants_lists_their_holders(api):
    assert list_holders(api, {"sys/policies/acl/grant-*": ["read"]}) == ["kid"]


def templated_policy(api, capability):
    text = f'path "secret/+/{{{{identity.entity.metadata.team}}}}/*" {{ capabilities = ["{capability}"] }}'
    api.write("sys/policies/acl/team", {"policy": text, "allow_slashes_in_identity_templates": False})
    put(api, "secret/data/a/b/key")


def test_a_forbidden_template_value_does_not_remove_a_deny(api):
    templated_policy(api, "deny")
    assert not reads(api, user(api, "kid", {"secret/": "reader"}, ["team"], team="a/b"), "secret/data/a/b/key")


def test_a_forbidden_template_value_in_a_rule_that_restricts_nothing_does_not_block_a_grant(api):
    templated_policy(api, "read")
    assert reads(api, user(api, "kid", {"secret/": "reader"}, ["team"], team="a/b"), "secret/data/a/b/key")


def test_a_renamed_read_only_folder_with_a_deny_stays_read_only(api):
    put(api, "secret/data/home/tax/2024")
    api.policy("kid", {"secret/+/home/tax/draft": ["deny"]})
    kid = user(api, "kid", {"secret/home/": "editor", "secret/home/tax/": "reader"}, ["kid"])
    assert move(api, "secret/home/tax/", "secret/home/taxes/").ok
    assert not writes(api, kid, "secret/data/home/taxes/2024")


def test_a_secret_that_is_moved_out_of_a_read_only_folder_becomes_writable(api):
    put(api, "secret/data/home/tax/2024")
    kid = user(api, "kid", {"secret/home/": "editor", "secret/home/tax/": "reader"})
    assert move(api, "secret/home/tax/2024", "secret/home/2024").ok
    assert writes(api, kid, "secret/data/home/2024")


def rename_in_shared_folder(api, name):
    put(api, WIFI, DIARY)
    api.policy("kid", {"secret/+/home/diary": ["deny"]})
    user(api, "kid", {"secret/home/": "reader"}, ["kid"])
    return api.write("sys/move", {"from": f"secret/home/{name}", "to": "secret/home/new"}).warnings


def test_renaming_a_denied_secret_in_a_shared_folder_has_a_warning(api):
    assert rename_in_shared_folder(api, "diary") == ["The move increases the access granted to: entity kid."]


def test_renaming_another_secret_in_that_folder_has_no_warning(api):
    assert rename_in_shared_folder(api, "wifi") == []


def dry_runs(api, grants):
    """Return the responses to moving a secret into a folder that is shared with its reader, and into another one."""
    put(api, WIFI)
    user(api, "bob", {"secret/home/": "reader", "secret/office/layoffs/": "reader"})
    ann = user(api, "ann", {"secret/home/": "editor"} | grants)
    replies = [move(api, "secret/home/wifi", f"secret/office/{name}/", ann, dry_run=True) for name in ("layoffs", "x")]
    return [(reply.status, len(reply.warnings)) for reply in replies]


def test_a_dry_run_reveals_nothing_about_a_destination_that_the_caller_may_not_write(api):
    assert dry_runs(api, {}) == [(403, 0), (403, 0)]


def test_a_dry_run_reports_lost_access_to_a_caller_who_may_write_the_destination(api):
    assert dry_runs(api, {"secret/office/": "editor"}) == [(200, 0), (200, 1)]


@pytest.fixture
def apply_with_failure(api, tmp_path):
    """Return a function that applies objects, one of which the server must reject."""

    def apply(objects):
        (tmp_path / "config.yaml").write_text(json.dumps(objects))
        env = os.environ | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": api.server.token}
        result = subprocess.run([*CAVEAU, "apply", str(tmp_path)], env=env, capture_output=True, check=False)
        assert result.returncode, result.stdout

    return apply


# The server rejects mfa_methods, which it cannot enforce.
REJECTED_DENY = {
    "policy": 'path "secret/+/home/diary" { capabilities = ["deny"] }\n'
    'path "other" {\n capabilities = ["read"]\n mfa_methods = ["phone"]\n}'
}


def test_apply_writes_no_grant_whose_deny_policy_failed(api, apply_with_failure):
    put(api, DIARY)
    kid = user(api, "kid", policies=["kid"])
    apply_with_failure(
        {"sys/policies/acl/kid": REJECTED_DENY, "sys/grants/entity/name/kid": {"grants": {"secret/home/": "reader"}}}
    )
    assert not reads(api, kid, DIARY)


def test_apply_reduces_a_grant_although_a_policy_failed(api, apply_with_failure):
    kid = user(api, "kid", {"secret/home/": "editor"})
    apply_with_failure(
        {"sys/policies/acl/kid": REJECTED_DENY, "sys/grants/entity/name/kid": {"grants": {"secret/home/": "reader"}}}
    )
    assert not writes(api, kid, WIFI)
