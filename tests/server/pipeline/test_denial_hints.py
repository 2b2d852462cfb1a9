"""A denial names the missing rule if the caller is allowed to read their own policies."""

import pytest
from caveau.common.errors import PermissionDenied


async def denial_hints(server, rules: str, op: str, path: str, data=None, **token) -> list[str]:
    """Send a request that ``rules`` must deny, and return the hints that follow the error message."""
    await server.policy("some", rules)
    holder = await server.token(["some"], **token)
    with pytest.raises(PermissionDenied) as caught:
        await server.call(op, path, data, holder)
    assert "permission denied" in caught.value.messages[0]
    return caught.value.messages[1:]


async def test_a_missing_rule_is_shown_in_policy_syntax(server):
    rules = 'path "kv-v2/data/other" { capabilities = ["read"] }'
    expected = 'path "kv-v2/data/app" { capabilities = ["read"] }'
    assert expected in (await denial_hints(server, rules, "read", "kv-v2/data/app"))[0]


async def test_a_rule_that_grants_too_little_is_named(server):
    rules = 'path "kv-v2/data/*" { capabilities = ["read"] }'
    (hint,) = await denial_hints(server, rules, "update", "kv-v2/data/app", {"data": {}})
    assert hint == 'Your rule for "kv-v2/data/*" does not grant "create" or "update".'
    await server.call("update", "kv-v2/data/app", {"data": {}})
    # whether it exists or not
    assert await denial_hints(server, rules, "update", "kv-v2/data/app", {"data": {}}) == [hint]


async def test_a_rule_for_the_paths_of_version_1_is_explained(server):
    for op, path in (("read", "kv-v2/data/team/app"), ("list", "kv-v2/metadata/team")):
        (hint,) = await denial_hints(server, 'path "kv-v2/team/*" { capabilities = ["read", "list"] }', op, path)
        assert 'rule for "kv-v2/team/*" does not apply' in hint
        assert path in hint


async def test_callers_who_cannot_read_their_policies_get_no_hint(server):
    rules = 'path "kv-v2/data/*" { capabilities = ["read"] }'
    assert await denial_hints(server, rules, "update", "kv-v2/data/app", {}, no_default_policy=True) == []
    assert await denial_hints(server, rules, "read", "kv-v2/none", no_default_policy=True) == []


async def test_a_denial_does_not_reveal_a_mount_by_normalizing_a_name(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    for path in ("auth/userpass/users/ANN", "auth/nothing/users/ANN"):
        (hint,) = await denial_hints(server, "# no rules", "read", path)
        assert f'path "{path}"' in hint


async def test_denials_do_not_reveal_what_is_mounted(server):
    for kind in ("transit", "pki"):
        await server.call("update", f"sys/mounts/{kind}", {"type": kind})
    for op, path, data in (
        ("read", "keys/x", None),
        ("read", "data/x", None),
        ("update", "keys/x", {"type": "none"}),
        ("update", "data/x", {}),
        ("list", "keys/", None),
        ("help", "", None),
        ("help", "keys/x", None),
    ):
        messages = {
            "\n".join(
                await denial_hints(server, 'path "none" { capabilities = ["read"] }', op, f"{mount}/{path}", data)
            ).replace(mount, "MOUNT")
            for mount in ("transit", "pki", "kv-v1", "kv-v2", "nothing")
        }
        assert len(messages) == 1, (op, path)
