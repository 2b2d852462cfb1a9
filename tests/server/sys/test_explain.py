"""``sys/internal/acl/explain``."""

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied

RULES = """
path "kv-v1/*" { capabilities = ["read", "update"] }
path "kv-v1/safe" { capabilities = ["deny"] }
path "kv-v1/+/x" { capabilities = ["list"] }
path "kv-v1/wrapped" { capabilities = ["read"] min_wrapping_ttl = "10s" }
path "kv-v1/fields" { capabilities = ["update"] denied_parameters = { "a" = [] } }
path "sys/audit" { capabilities = ["read"] }
"""


async def explain(server, **params):
    return (await server.call("update", "sys/internal/acl/explain", params)).data


@pytest.fixture
async def token(server):
    await server.policy("app", RULES)
    await server.policy("more", 'path "kv-v1/*" { capabilities = ["delete"] }')
    return await server.token(["app", "more"])


async def test_the_rule_that_decides(server, token):
    assert await explain(server, token=token, path="kv-v1/a", operation="read") == {
        "operation": "read",
        "path": "kv-v1/a",
        "sudo_required": False,
        "allowed": True,
        "rule": "kv-v1/*",
        "policies": {"app": ["read", "update"], "more": ["delete"]},
        "reason": "the rule grants read",
    }


@pytest.mark.parametrize(
    ("asked", "allowed", "rule", "reason"),
    [
        ({"path": "kv-v1/safe"}, False, "kv-v1/safe", "does not grant read"),
        ({"path": "/kv-v1/a", "operation": "create"}, False, "kv-v1/*", "does not grant create"),
        ({"path": "kv-v1/b/x"}, False, "kv-v1/+/x", "does not grant read"),
        ({"path": "elsewhere/x"}, False, "", "no rule"),
        ({"path": "kv-v1/wrapped"}, False, "kv-v1/wrapped", "min_wrapping_ttl"),
        ({"path": "kv-v1/wrapped", "wrap_ttl": "1m"}, True, "kv-v1/wrapped", "grants read"),
        ({"path": "kv-v1/fields", "operation": "update", "parameters": {"a": 1}}, False, "kv-v1/fields", "a is denied"),
        ({"path": "sys/audit"}, False, "sys/audit", "requires sudo"),
        ({"path": "sys/health"}, True, "", "does not require a token"),
    ],
)
async def test_explanations(server, token, asked, allowed, rule, reason):
    explanation = await explain(server, token=token, **asked)
    assert (explanation["allowed"], explanation["rule"]) == (allowed, rule)
    assert reason in explanation["reason"]


async def test_by_accessor_and_for_root(server, token):
    accessor = (await server.lookup(token))["accessor"]
    assert (await explain(server, accessor=accessor, path="kv-v1/a"))["rule"] == "kv-v1/*"
    explanation = await explain(server, token=server.root, path="kv-v1/a")
    assert (explanation["allowed"], explanation["policies"]) == (True, {"root": ["root"]})


async def test_explain_requires_sudo_and_valid_parameters(server, token):
    await server.policy("asker", 'path "sys/internal/acl/explain" { capabilities = ["update"] }')
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/internal/acl/explain", {"token": token, "path": "a"},
                          await server.token(["asker"]))  # fmt: skip
    for wrong in (
        {"path": "a"},
        {"token": token},
        {"token": "x", "path": "a"},
        {"accessor": "x", "path": "a"},
        {"token": token, "path": "a", "operation": "x"},
        {"token": token, "accessor": "x", "path": "a"},
    ):
        with pytest.raises(InvalidRequest):
            await explain(server, **wrong)


async def test_a_path_may_begin_with_its_namespace(server):
    await server.call("update", "sys/namespaces/team")
    await server.policy("app", 'path "team/sys/mounts" { capabilities = ["read"] }')
    explanation = await explain(server, token=await server.token(["app"]), path="team/sys/mounts")
    assert (explanation["allowed"], explanation["rule"]) == (True, "team/sys/mounts")
    created = await server.call("update", "auth/token/create", {"policies": ["default"]}, namespace="team/")
    explanation = await explain(server, token=created.auth["client_token"], path="team/auth/token/lookup-self")
    assert (explanation["allowed"], explanation["rule"]) == (True, "auth/token/lookup-self")


@pytest.mark.parametrize(
    ("path", "warned"), [("kv-v2/a", True), ("nowhere/a", True), ("kv-v2/data/a", False), ("kv-v1/a", False)]
)
async def test_a_path_without_a_route_causes_a_warning(server, token, path, warned):
    """An example is the command-line path of a KV version 2 secret, which lacks ``data/``."""
    response = await server.call("update", "sys/internal/acl/explain", {"token": token, "path": path})
    assert bool(response.warnings) == warned


async def test_policies_that_do_not_exist_are_named(server):
    token = await server.token(["mistyped"])
    response = await server.call("update", "sys/internal/acl/explain", {"token": token, "path": "kv-v1/a"})
    assert list(response.warnings) == ["The token has policies that do not exist: mistyped"]


@pytest.mark.parametrize(
    ("path", "operation", "suggested"),
    [
        ("kv-v2/config/db", "read", "kv-v2/data/config/db"),
        ("kv-v2/app", "list", "kv-v2/metadata/app/"),
        ("kv-v2/data/app", "list", None),
        ("kv-v2/data/app", "read", None),
        ("kv-v1/app", "read", None),
    ],
)
async def test_the_api_path_of_kv_version_2_is_suggested(server, token, path, operation, suggested):
    assert (await explain(server, token=token, path=path, operation=operation)).get("suggested_path") == suggested
