"""KV grants in declarative configuration."""

import pytest
from caveau.server.apply.exporter import Exporter
from caveau.server.apply.permissions import check_files

from .applying import CountingApi

BASE = """
sys/mounts/shop: {type: kv-v2}
identity/entity/name/entity_0123abcd: {}
identity/group/name/web: {}
"""
GRANTS = """
sys/grants/entity/name/entity_0123abcd:
  grants: {shop/: editor, shop/taxes/: reader}
sys/grants/group/name/web:
  grants: {"shop/+/": writer}
"""
TESTS = """
tests:
  identity/entity/name/entity_0123abcd: {can: {delete: shop/db}, cannot: {delete: shop/taxes/2026}}
  identity/group/name/web: {can: {create: shop/+/a}, cannot: {create: shop/a/a}}
"""


async def test_grants_are_applied_exported_and_pruned(home):
    home.file("base.yaml", BASE + "owns: [sys/grants]\n").file("grants.yaml", GRANTS)
    await home.apply()
    assert await home.plan() == []
    exported = await Exporter(CountingApi(home.server)).files()
    assert exported["grants"] == {
        "sys/grants/entity/name/entity_0123abcd": {"grants": {"shop/": "editor", "shop/taxes/": "reader"}},
        "sys/grants/group/name/web": {"grants": {"shop/+/": "writer"}},
    }
    assert "identity/entity/name/entity_0123abcd" in exported["identity"]
    home.file("grants.yaml", "sys/grants/group/name/web: {grants: {shop/db: reader}}")
    await home.apply()
    assert await home.read("sys/grants/group/name/web") == {"grants": {"shop/db": "reader"}}
    assert await home.list("sys/grants/entity/name") == []


async def test_a_holder_without_grants_needs_no_change(home):
    home.file("base.yaml", BASE + "sys/grants/group/name/web: {grants: {}}")
    await home.apply()
    assert await home.plan() == []


async def test_permission_tests_include_grants(home):
    home.file("all.yaml", BASE + GRANTS + TESTS)
    assert await check_files(await home.load()) == 4


@pytest.mark.parametrize(
    ("failing", "is_held"),
    [
        ('sys/policies/acl/hidden: {policy: \'path "a" { capabilities = ["denny"] }\'}', True),
        ("identity/group/name/staff: {member_entity_ids: [missing], type: external}", True),
        ("sys/mounts/other: {type: missing}", False),
    ],
)
async def test_grants_add_no_access_while_a_policy_or_its_assignment_fails(home, failing, is_held):
    home.file("base.yaml", BASE).file("grants.yaml", GRANTS)
    await home.apply()
    wider = "sys/grants/entity/name/entity_0123abcd: {grants: {shop/: editor}}\n"
    home.file("grants.yaml", wider + "sys/grants/group/name/web: {grants: {}}").file("failing.yaml", failing)
    assert len(await home.rejections()) == 1 + is_held
    assert ("shop/taxes/" in (await home.read("sys/grants/entity/name/entity_0123abcd"))["grants"]) == is_held
    assert await home.list("sys/grants/group/name") == []
