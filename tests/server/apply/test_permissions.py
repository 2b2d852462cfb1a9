"""Permission tests that are declared in the configuration files."""

import pytest
from caveau.server.apply.entry import ConfigFilesError
from caveau.server.apply.permissions import check_files

from .applying import ApplyHarness

PEOPLE = """
sys/mounts/shop: {type: kv-v2}
sys/auth/userpass: {type: userpass}
auth/userpass/users/ann: {password: x, token_policies: shop}
auth/userpass/users/ben: {password: x}
identity/entity/name/ann: {metadata: {team: web}}
identity/entity-alias:
  - {name: ann, canonical_id: "${identity/entity/name/ann.id}", mount_accessor: "${sys/auth/userpass.accessor}"}
identity/group/name/web: {policies: own, member_entity_ids: ["${identity/entity/name/ann.id}"]}
identity/group/name/all: {policies: [all], member_group_ids: "${identity/group/name/web.id}"}
"""
POLICIES = """
sys/policies/acl/shop:
  policy: |
    path "shop/data/*" { capabilities = ["read"] }
    path "shop/data/safe" { capabilities = ["deny"] }
sys/policies/acl/own:
  policy: |
    path "shop/data/{{identity.entity.name}}/{{identity.entity.metadata.team}}/*" { capabilities = ["read", "delete"] }
    path "shop/data/{{identity.entity.aliases.${sys/auth/userpass.accessor}.name}}/key" { capabilities = ["update"] }
sys/policies/acl/all:
  policy: path "shop/metadata/" { capabilities = ["list"] }
"""
TESTS = """
tests:
  auth/userpass/users/ann:
    can:
      read: [shop/db, shop/data/db]
      delete: shop/ann/web/diary
      update: shop/ann/key
      list: shop/
    cannot:
      create, delete: shop/db
      read: [shop/safe]
  auth/userpass/users/ben:
    can: {read: auth/token/lookup-self}
    cannot: {read: shop/db}
  identity/group/name/web:
    can: {list: shop/}
  shop: {can: {read: shop/db}, cannot: {list: shop/}}
"""


@pytest.fixture
def people(home: ApplyHarness) -> ApplyHarness:
    return home.file("people.yaml", PEOPLE).file("policies.yaml", POLICIES)


async def test_permission_tests_agree_with_the_server(people: ApplyHarness):
    files = await people.file("tests.yaml", TESTS).load()
    assert await check_files(files) == 13
    await people.apply()
    assert await people.plan() == []
    login = await people.server.call("update", "auth/userpass/login/ann", {"password": "x"}, token="")
    paths = ["shop/data/db", "shop/data/ann/web/diary", "shop/data/ann/key", "shop/metadata/", "shop/data/safe"]
    capabilities = await people.server.call(
        "update", "sys/capabilities", {"token": login.auth["client_token"], "paths": paths}
    )
    assert [capabilities.data[path] for path in paths] == [["read"], ["delete", "read"], ["update"], ["list"], ["deny"]]


@pytest.mark.parametrize(
    ("test", "message"),
    [
        ("shop: {can: {delete: shop/db}}",
         'shop cannot delete shop/db: the rule "shop/data/*" of shop (policies.yaml:2) does not grant it'),
        ("shop: {can: {list: shop/}}", "shop cannot list shop/: no rule in shop matches the path"),
        ("shop: {cannot: {read: shop/db}}",
         'shop can read shop/db: the rule "shop/data/*" of shop (policies.yaml:2) grants it'),
        ("typo: {cannot: {read: shop/db}}", "typo has the policy typo, which does not exist"),
        ("auth/userpass/users/eve: {can: {read: shop/db}}", "auth/userpass/users/eve is not declared in any file"),
        ("sys/mounts/shop: {can: {read: shop/db}}", "sys/mounts/shop is not a user, role, entity or group"),
        ("shop: {can: {write: shop/db}}", "write is not one of create, delete, list, patch, read, scan, update"),
        ("shop: {may: {read: shop/db}}", "a test has the form"),
        ("shop: {can: read}", "a test has the form"),
        ("shop: {can: {read: {}}}", "a test has the form"),
        ("shop: [read]", "tests must be a mapping from each subject"),
    ],
)  # fmt: skip
async def test_nothing_is_written_if_a_test_fails(people: ApplyHarness, test: str, message: str):
    people.file("tests.yaml", f"tests:\n  {test}\n")
    with pytest.raises(ConfigFilesError) as failure:
        await people.apply()
    assert str(failure.value).startswith(f"tests.yaml:1: {message}")
    assert "shop/" not in (await people.read("sys/mounts"))


async def test_policies_that_only_the_server_has_count_too(home: ApplyHarness):
    await home.server.policy("old", 'path "shop/*" { capabilities = ["read"] }')
    home.file("a.yaml", "tests: {old: {cannot: {read: shop/db}}}")
    with pytest.raises(ConfigFilesError, match='old can read shop/db: the rule "shop/\\*" of old grants it'):
        await home.plan()


@pytest.mark.parametrize(
    ("kind", "role", "alias"),
    [
        ("approle", "{}", "${auth/m/role/ci/role-id.role_id}"),
        ("approle", "{role_id: chosen}", "chosen"),
        ("jwt", "{user_claim: sub, bound_subject: repo}", "repo"),
        ("kubernetes", "{alias_name_source: serviceaccount_name, bound_service_account_names: [web], "
         "bound_service_account_namespaces: '*'}", "shop/web"),
    ],
)  # fmt: skip
async def test_a_role_has_the_grants_of_its_entity(home: ApplyHarness, kind: str, role: str, alias: str):
    text = f"""
sys/mounts/shop: {{type: kv-v2}}
sys/auth/m: {{type: {kind}}}
auth/m/role/ci: {role}
identity/entity/name/a-b: {{}}
identity/entity/name/a_b: {{}}
identity/entity-alias:
  - {{name: "{alias}", canonical_id: "${{identity/entity/name/a_b.id}}", mount_accessor: "${{sys/auth/m.accessor}}"}}
sys/grants/entity/name/a-b: {{grants: {{shop/other: reader}}}}
sys/grants/entity/name/a_b: {{grants: {{shop/db: reader}}}}
tests: {{auth/m/role/ci: {{can: {{read: shop/db}}, cannot: {{read: shop/other}}}}}}
"""
    assert await check_files(await home.file("a.yaml", text).load()) == 2
