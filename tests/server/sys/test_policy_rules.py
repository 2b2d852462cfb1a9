"""The server describes the rules of a policy, and warns about each one that cannot match any request."""

import json

import pytest
from caveau.common.errors import PermissionDenied


async def warnings(server, path: str) -> list[str]:
    response = await server.call(
        "update", "sys/policies/acl/some", {"policy": f'path "{path}" {{ capabilities = ["read"] }}'}
    )
    return list(response.warnings)


@pytest.mark.parametrize("path", ["kv-v2/app", "kv-v2/app/*", "kv-v2/team/+/x", "kv-v2/dat/app", "kv-v2/config/*"])
async def test_paths_of_version_1_in_version_2(server, path):
    (warning,) = await warnings(server, path)
    assert f'"{path}" has no effect' in warning
    assert f'"kv-v2/data/{path[6:]}"' in warning


@pytest.mark.parametrize(
    "path",
    ["kv-v2/*", "kv-v2*", "kv-v2/+/app", "kv-v2/d*", "kv-v2/data/app", "kv-v2/metadata/", "kv-v1/app", "later/app",
     "+/app", "kv-v2/{{identity.entity.name}}/x", "sys/license/status", "auth/token/create", "*"],
)  # fmt: skip
async def test_rules_that_can_apply(server, path):
    assert await warnings(server, path) == []


async def test_a_misspelt_path_of_another_engine(server):
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    assert await warnings(server, "pki/isue/web") == [
        'The rule for "pki/isue/web" has no effect, because the pki engine at pki/ has no such path.'
    ]
    assert await warnings(server, "pki/certs/*") == []


async def describe(server, policy, token=None):
    return (await server.call("update", "sys/internal/acl/describe", {"name": "p", "policy": policy}, token)).data


def rule(path, *capabilities, settings=""):
    return f'path "{path}" {{ capabilities = {json.dumps(capabilities)} {settings} }}\n'


@pytest.mark.parametrize(
    ("path", "secret"),
    [("kv-v2/config/*", "config/db"), ("kv-v2/private*", "private"), ("kv-v2/de*", "demo"), ("kv-v2/bank", "bank"),
     ("kv-v2/data/*/pin", "a/pin"), ("//kv-v2/data/a", "a"), ("kv-v2/data/a*", "ab"), ("kv-v2/+/a", "a"),
     ("kv-v2/d*", "a"), ("kv-v2/*", "a"), ("kv*", "a")],
)  # fmt: skip
async def test_a_denial_has_a_problem_exactly_if_the_read_succeeds(server, path, secret):
    (described,) = (await describe(server, rule(path, "deny")))["rules"]
    await server.policy("p", rule("*", "read") + rule(path, "deny"))
    request = {"token": await server.token(["p"]), "path": f"kv-v2/data/{secret}"}
    assert (
        bool(described["problem"]) == (await server.call("update", "sys/internal/acl/explain", request)).data["allowed"]
    )


@pytest.mark.parametrize(
    ("policy", "description"),
    [
        (rule("kv-v1/family/*", "list", "read"), "Can read and list everything under kv-v1/family/."),
        (rule("kv-v1/a", "update", settings='allowed_parameters = { a = [] }'),
         "Can update kv-v1/a. Restricted by allowed_parameters."),
        (rule("kv-v1/+/a*", "read"),
         "Can read everything that starts with kv-v1/+/a. The + matches any single path segment."),
        (rule("*", "read", "sudo"), "Can read everything. This includes paths that require sudo."),
        (rule("kv-v2/data/a/*", "read", "list"), "Can read everything under kv-v2/a/."),
        (rule("kv-v2/data/a/*", "list"), "Allows nothing."),
        (rule("sys/auth/*", "sudo"), "Adds sudo to what other policies allow for everything under sys/auth/."),
        (rule("kv-v1/a/", "deny"),
         "Denies access to the folder kv-v1/a/. This does not deny what is in the folder, unless you add a *."),
        (rule("kv-v1/a", "deny", settings='expiration = "2099-01-01T00:00:00Z"'),
         "Denies access to kv-v1/a. The rule has an expiration, after which it denies nothing."),
        (rule("kv-v2/metadata/", "list"), "Can list the folder kv-v2/."),
        (rule("kv-v2/config", "deny"), "Denies access to the settings of the mount kv-v2/, and not its secrets."),
        (rule("kv-v2/metadata/a", "deny"),
         "Denies access to kv-v2/metadata/a. This does not deny reading the data of a secret."),
    ],
)  # fmt: skip
async def test_a_rule_is_described_in_words(server, policy, description):
    (described,) = (await describe(server, policy))["rules"]
    assert (described["description"], described["problem"]) == (description, "")


async def test_a_description_reveals_only_the_mounts_that_the_caller_could_find_anyway(server):
    async def problem(rules):
        await server.policy("caller", rules)
        return (await describe(server, rule("kv-v2/app*", "read"), await server.token(["caller"])))["rules"][0][
            "problem"
        ]

    reader = rule("sys/policies/acl/*", "read")
    assert await problem(reader) == ""
    assert "has no effect" in await problem(reader + rule("kv-v2/data/a", "read"))
    assert "has no effect" in await problem(rule("sys/policies/acl/p", "update"))
    with pytest.raises(PermissionDenied):
        await problem(rule("kv-v2/*", "read"))


@pytest.mark.parametrize(
    "rules",
    [
        rule("*", "read", "list"),
        rule("*", "deny") + rule("sys/*", "read"),
        rule("*", "read", "update", settings='control_group = { factor "f" { identity { group_names = ["g"] } } }'),
    ],
)
async def test_a_rule_for_all_paths_neither_denies_a_description_nor_delays_it(server, rules):
    await server.policy("caller", rules)
    (described,) = (await describe(server, rule("kv-v1/a", "read"), await server.token(["caller"])))["rules"]
    assert described["description"] == "Can read kv-v1/a."


@pytest.mark.parametrize(
    "restriction",
    [
        rule("sys/internal/*", "deny"),
        rule("sys/internal/acl/describe", "deny"),
        rule("sys/internal/acl/describe", "read"),
    ],
)
async def test_a_denial_or_a_rule_for_the_path_itself_applies_to_a_description(server, restriction):
    await server.policy("caller", rule("*", "read", "update") + restriction)
    with pytest.raises(PermissionDenied):
        await describe(server, rule("kv-v1/a", "read"), await server.token(["caller"]))
