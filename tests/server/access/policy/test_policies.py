"""Stored policies, and the ACL that a token gets from them."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.server.access.policy import parse_policy
from caveau.server.access.policy.policies import StoredPolicy, normalize_policy_names
from hypothesis import given
from hypothesis import strategies as st

names = st.lists(st.one_of(st.text(max_size=8), st.sampled_from(["root", " Root", "default", "DEFAULT ", "a", "A "])))


@given(names=names, default=st.booleans())
def test_name_normalisation_is_idempotent(names, default):
    normalised = normalize_policy_names(names, default=default)
    assert normalize_policy_names(normalised, default=False) == normalised
    assert list(normalised) == sorted(set(normalised))
    assert all(name and name == name.strip().lower() for name in normalised)
    if "root" in normalised:
        assert normalised == ("root",)
    elif default:
        assert "default" in normalised


@pytest.mark.parametrize(
    ("given_names", "default", "found"),
    [
        (["B", "a", " a "], False, ("a", "b")),
        ([], True, ("default",)),
        (["x", "ROOT"], True, ("root",)),
        (["", "  "], False, ()),
        (["root\u200b"], False, ("root\u200b",)),
    ],
)
def test_normalise(given_names, default, found):
    assert normalize_policy_names(given_names, default=default) == found


@pytest.mark.parametrize("name", ["root", "ROOT", "Root", "response-wrapping", "Control-Group"])
async def test_reserved_policies_cannot_be_written_or_deleted(server, name):
    for op in ("update", "delete"):
        with pytest.raises(InvalidRequest, match="cannot"):
            await server.call(op, f"sys/policies/acl/{name}", {"policy": 'path "*" { capabilities = ["sudo"] }'})


async def test_default_can_be_changed_and_not_deleted(server):
    await server.policy("default", 'path "kv-v1/*" { capabilities = ["list"] }')
    token = await server.token(["default"])
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=token)
    with pytest.raises(InvalidRequest, match="cannot delete"):
        await server.call("delete", "sys/policies/acl/default")
    await server.seal()
    await server.unseal()
    with pytest.raises(NotFound):
        await server.call("list", "kv-v1", token=token)


async def test_policy_names_are_case_insensitive(server):
    await server.policy("Team-A", 'path "kv-v1/*" { capabilities = ["create"] }')
    assert "team-a" in (await server.call("list", "sys/policies/acl")).data["keys"]
    token = await server.token(["TEAM-a"])
    await server.call("update", "kv-v1/x", {"a": 1}, token)


async def test_lookalikes_of_root_grant_nothing(server):
    """Only the exact name ``root`` is special. A lookalike is an ordinary policy name, and no such policy exists."""
    for name in ("r\u043eot", "ｒｏｏｔ", "root\u200b", "root/", "./root", "root\u0307"):
        token = await server.token([name], no_default_policy=True)
        for op, path in (("read", "sys/mounts"), ("update", "auth/token/create"), ("list", "kv-v1")):
            with pytest.raises(PermissionDenied):
                await server.call(op, path, token=token)


async def test_a_rule_with_mfa_methods_is_rejected(server):
    """The requirement would not be enforced. A previously stored policy with such a rule still applies."""
    rule = 'path "kv-v1/*" { capabilities = ["create", "update"] mfa_methods = %s }'
    with pytest.raises(InvalidRequest, match="mfa_methods cannot be enforced"):
        await server.policy("p", rule % '["phone"]')
    await server.policy("p", rule % "[]")
    stored = StoredPolicy(rule % '["phone"]', parse_policy("old", rule % '["phone"]'))
    await server.tenant.store.run(lambda txn: _save_policy(server, txn, stored))
    await server.call("update", "kv-v1/x", {"a": 1}, await server.token(["old"]))


async def _save_policy(server, txn, stored):
    server.tenant.policies.save(txn, stored)


async def test_a_rule_expires_at_its_expiration_time(server):
    at = "2025-06-15T16:06:40Z"  # 1_750_003_600
    await server.policy("p", f'path "kv-v1/*" {{ capabilities = ["create", "update"] expiration = "{at}" }}')
    token = await server.token(["p"])
    await server.call("update", "kv-v1/x", {"a": 1}, token)
    server.clock.advance(3600)
    with pytest.raises(PermissionDenied):
        await server.call("update", "kv-v1/x", {"a": 1}, token)


async def test_policies_of_a_token_add_up_and_deny_wins(server):
    await server.policy("a", 'path "kv-v1/*" { capabilities = ["create"] }')
    await server.policy("b", 'path "kv-v1/*" { capabilities = ["read"] }')
    await server.policy("no", 'path "kv-v1/*" { capabilities = ["deny"] }')
    both, denied = await server.token(["a", "b"]), await server.token(["a", "b", "no"])
    await server.call("update", "kv-v1/x", {"a": 1}, both)
    assert (await server.call("read", "kv-v1/x", token=both)).data
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v1/x", token=denied)


async def test_the_acl_is_compiled_once_until_a_policy_changes(server):
    store, policies = server.tenant.store, server.tenant.policies
    await server.policy("a", 'path "kv-v1/*" { capabilities = ["read"] }')
    first = await policies.acl(store, ("a", "default"))
    assert await policies.acl(store, ("a", "default")) is first
    await server.policy("b", 'path "x" { capabilities = ["read"] }')
    assert await policies.acl(store, ("a", "default")) is first
    await server.policy("a", 'path "kv-v1/*" { capabilities = ["list"] }')
    second = await policies.acl(store, ("a", "default"))
    assert second.allow("list", "kv-v1/x").allowed
    assert not second.allow("read", "kv-v1/x").allowed
