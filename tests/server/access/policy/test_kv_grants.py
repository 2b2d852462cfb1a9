"""What KV grants add to an ACL, tested without a server."""

import json
from types import SimpleNamespace

import pytest
from caveau.engines.kv.v1 import KvV1
from caveau.engines.kv.v2 import KvV2
from caveau.framework.engine import Engine
from caveau.server.access.policy import ACL, parse_policy
from caveau.server.access.policy.kv_grants import (
    LEVELS,
    MAX_PATH_LENGTH,
    KvGrant,
    MountGrants,
    covers,
    endpoints_of,
    is_folder,
    parent_folders,
    reduces_access,
    with_grants,
)
from caveau.server.identity.store.records import Entity, Group, Profile
from caveau.server.mounts.mounts import Mount, MountEntry, Router
from caveau.server.mounts.path_names import PathName

FILTER = "{{ .path }}{{ .key }}"


class OtherFamily(KvV1):
    family = "other"


def mount(name, engine, uuid=None):
    return Mount(MountEntry(f"{name}/", "kv", uuid=uuid or name), engine(SimpleNamespace(clock=None)), "")


def mounts():
    router = Router()
    for name, engine in {"v1": KvV1, "v2": KvV2, "unshared": KvV1}.items():
        router.add(mount(name, engine))
    return router


def records(levels):
    """Convert levels by full path to grants. The UUID of each mount is its name."""
    return tuple(KvGrant(*path.split("/", 1), level) for path, level in levels.items())


def rule(path, capabilities, settings=""):
    return f'path "{path}" {{ capabilities = {json.dumps(capabilities.split())}\n{settings} }}\n'


def profile(entity_levels, family):
    group = Group("g", "family", 0, 0, grants=records(family))
    return Profile.of(Entity("e", "ann", 0, 0, grants=records(entity_levels)), {"g": group}, ["g"])


def acl(entity_levels, policy="", *, family=None, router=None):
    """Return the ACL of an entity with its own grants, one policy, and the grants of its group."""
    policies = ACL([parse_policy("p", policy)] if policy else [], now=0)
    return with_grants(policies, profile(entity_levels, family or {}), router or mounts())


def test_a_folder_covers_its_contents_and_a_secret_covers_only_itself():
    assert [path for path in ("", "/", "a", "a/", "a/b", "ab/") if is_folder(path)] == ["", "/", "a/", "ab/"]
    names = ["a", "a/", "a/b", "ab"]
    assert [name for name in names if covers("", name)] == names
    assert [name for name in names if covers("a/", name)] == ["a/", "a/b"]
    assert [name for name in names if covers("a", name)] == ["a"]


@pytest.mark.parametrize(
    ("path", "parents"),
    [("", []), ("a", [""]), ("a/", [""]), ("ab/cd/", ["", "ab/"]), ("ab/cd/e", ["", "ab/", "ab/cd/"])],
)
def test_parent_folders(path, parents):
    assert parent_folders(path) == parents


def test_which_changes_of_level_reduce_access():
    assert {(old, new) for old in ("", *LEVELS) for new in ("", *LEVELS) if reduces_access(old, new)} == {
        ("reader", ""), ("reader", "writer"), ("writer", ""), ("writer", "reader"),
        ("editor", ""), ("editor", "reader"), ("editor", "writer"),
    }  # fmt: skip


def test_only_kv_mounts_have_endpoints():
    assert endpoints_of(mount("m", Engine)) == endpoints_of(mount("m", OtherFamily)) == {}
    assert list(endpoints_of(mount("m", KvV1))) == [""]
    assert "data/" in endpoints_of(mount("m", KvV2))


def test_the_longest_path_in_the_mount_decides():
    grants = MountGrants(records({"m/a/": "editor", "m/a/b/": "reader", "m/a/b/c": "writer", "n/": "editor"}), "m")
    expected = {"": "", "a": "", "x/a/": "", "a/x/y/z": "editor", "a/b": "editor", "a//x": "editor", "a/b/": "reader",
                "a/b/c": "writer", "a/b/cd": "reader", "a/b/c/d": "reader"}  # fmt: skip
    assert {name: grants.level(name) for name in expected} == expected
    assert grants.holder == ""
    whole = MountGrants(records({"m/": "reader"}), "m")
    assert {whole.level(name) for name in ("", "a", "/a", "a/b/c")} == {"reader"}


def test_a_leading_slash_is_a_folder_like_any_other():
    grants = MountGrants([KvGrant("m", "", "editor"), KvGrant("m", "/", "reader")], "m")
    assert (grants.level("a"), grants.level("/a")) == ("editor", "reader")


def test_a_folder_of_the_maximum_length_covers_longer_names():
    folder = "a" * (MAX_PATH_LENGTH - 1) + "/"
    assert MountGrants([KvGrant("m", folder, "reader")], "m").level(folder + "b/c") == "reader"


def test_inside_excludes_the_folder_and_its_siblings():
    grants = MountGrants([KvGrant("m", path, "reader") for path in ("c", "b/y/", "b/", "b/x", "b", "a")], "m")
    assert list(grants.inside("b/")) == ["b/x", "b/y/"]


def test_an_acl_is_unchanged_for_root_and_without_grants():
    plain, root = ACL([], now=0), ACL([parse_policy("root", "")], now=0)
    assert with_grants(plain, None, mounts()) is plain
    assert with_grants(plain, profile({}, {}), mounts()) is plain
    assert with_grants(root, profile({"v1/": "reader"}, {}), mounts()) is root


@pytest.mark.parametrize(
    ("level", "path", "expected"),
    [
        ("reader", "v1/a/b", "read"),
        ("reader", "v1/a/", "list read scan"),
        ("editor", "v1/a/b", "create delete read update"),
        ("writer", "v1/a/b", "create update"),
        ("reader", "v1/", "list"),
        ("writer", "v1/", "deny"),
        ("editor", "v1/a", "deny"),
        ("editor", "v2/data/a/b", "create delete patch read update"),
        ("editor", "v2/destroy/a/b", "update"),
        ("reader", "v2/destroy/a/b", "deny"),
        ("writer", "v2/metadata/a/b", "deny"),
        ("writer", "v2/metadata/", "deny"),
        ("reader", "v2/metadata/", "list"),
        ("reader", "v2/data/", "deny"),
        ("editor", "v2/config", "deny"),
        ("editor", "unshared/a/b", "deny"),
        ("editor", "missing/a/b", "deny"),
    ],
)
def test_the_capabilities_of_a_level(level, path, expected):
    assert acl({"v1/a/": level, "v2/a/": level}).capabilities(path) == expected.split()


def test_policies_and_the_grants_of_all_holders_add_up():
    user = acl({"v1/a/": "reader"}, rule("v1/a/*", "delete"), family={"v1/a/b": "writer"})
    assert user.capabilities("v1/a/b") == ["create", "delete", "read", "update"]
    decisions = [user.allow(op, "v1/a/b") for op in ("delete", "read", "update")]
    assert [(decision.allowed, decision.path, decision.policies) for decision in decisions] == [
        (True, "v1/a/*", ("p",)),
        (True, "v1/a/*", ("grant: reader of v1/a/ for entity ann",)),
        (True, "v1/a/*", ("grant: writer of v1/a/b for group family",)),
    ]
    assert not user.allow("update", "v1/a/c").allowed


def test_a_decision_names_the_path_of_its_grant():
    user = acl({"v2/a/b/": "reader", "v2/a/c": "reader"})
    assert user.allow("read", "v2/data/a/b/x").path == "v2/data/a/b/*"
    assert user.allow("read", "v2/data/a/c").path == "v2/data/a/c"
    assert user.allow("list", "v2/metadata/a/").path == "v2/metadata/a/"
    assert user.allow("read", "v2/data/x").reason == "no rule for this path"


def test_granted_explains_which_grants_apply():
    user = acl({"v1/a/0": "writer", "v1/a/b/": "reader", "v1/a/c": "editor"}, family={"v1/a/": "writer"})
    family = {"grant: writer of v1/a/ for group family": ["create", "update"]}
    assert user.kv_grant_sources("list", "v1/a") == {"grant: reader of v1/a/b/ for entity ann": ["list"], **family}
    assert user.kv_grant_sources("read", "v1/a/x") == family
    assert user.kv_grant_sources("read", "v1/a") == user.kv_grant_sources("read", "unshared/a") == {}
    nested = acl({"v2/a/": "reader", "v2/a/b": "editor", "v2/c": "writer"})
    assert nested.kv_grant_sources("list", "v2/metadata/a/") == {
        "grant: reader of v2/a/ for entity ann": ["list", "read", "scan"]
    }
    assert nested.kv_grant_sources("read", "v2/metadata/c") == {}


def test_the_restrictions_of_the_matching_rule_apply_to_grants():
    policy = rule("v1/diary", "deny") + rule("v1/a", "read", 'denied_parameters = { "x" = [] }')
    user = acl({"v1/": "editor"}, policy)
    assert user.capabilities("v1/diary") == ["deny"]
    denial = user.allow("read", "v1/diary")
    assert (denial.allowed, denial.policies) == (False, ("p",))
    assert user.allow("update", "v1/b", data={"x": 1}).allowed
    assert user.allow("update", "v1/a", data={"y": 1}).allowed
    assert not user.allow("update", "v1/a", data={"x": 1}).allowed
    assert user.allow("read", "v1/a").policies == ("p",)


def test_grants_do_not_change_the_decision_of_a_deny_rule():
    policy = rule("v1/*", "deny")
    assert acl({"v1/": "editor"}, policy).allow("scan", "v1/a/") == acl({}, policy).allow("scan", "v1/a/")


@pytest.mark.parametrize(
    ("denied", "priority"),
    [("v2/+/a/b", "v2/data/*"), ("v2/*", "v2/data/a/b"), ("v2/data/a*", "v2/data/a/+"), ("*", "v2/+/a/*")],
)
@pytest.mark.parametrize("capabilities", ["deny", "deny read", ""])
def test_a_deny_without_priority_blocks_grants_but_not_policies(denied, priority, capabilities):
    user = acl({"v2/": "editor"}, rule(denied, capabilities) + rule(priority, "create"))
    assert user.capabilities("v2/data/a/b") == ["create"]
    decisions = [user.allow(op, "v2/data/a/b") for op in ("create", "read")]
    assert [(decision.allowed, decision.path) for decision in decisions] == [(True, priority), (False, denied)]


def test_a_denial_names_the_deny_rule_only_if_it_blocks_a_grant():
    user = acl({"v1/": "reader"}, rule("v1/*", "deny") + rule("v1/a*", "create"))
    requests = [("list", "v1/a"), ("list", "v1/a/"), ("read", "v1/a"), ("delete", "v1/a")]
    assert [user.allow(*request).path for request in requests] == ["v1/*", "v1/*", "v1/*", "v1/a*"]


def test_a_blocked_template_denies_its_literal_path_to_grants():
    identity = Profile.of(Entity("e", "+", 0, 0, grants=records({"v1/": "reader"})), {}, [])
    text = rule("v1/{{identity.entity.name}}/*", "read") + rule("v1/+/x", "create")
    user = with_grants(ACL([parse_policy("p", text)], identity, now=0), identity, mounts())
    assert [user.allow("read", path).allowed for path in ("v1/+/y", "v1/+/x", "v1/a/y")] == [False, False, True]
    assert "does not apply" in user.allow("read", "v1/+/y").reason


@pytest.mark.parametrize("name", ["+", "*"])
def test_a_blocked_deny_keeps_the_wildcards_of_its_policy(name):
    identity = Profile.of(Entity("e", name, 0, 0, grants=records({"v2/": "reader"})), {}, [])
    text = rule("v2/+/home/{{identity.entity.name}}", "deny")
    user = with_grants(ACL([parse_policy("p", text)], identity, now=0), identity, mounts())
    assert not user.allow("read", f"v2/data/home/{name}").allowed
    assert user.allow("read", "v2/data/other").allowed


def test_a_rule_without_a_trailing_slash_applies_to_its_folder():
    user = acl({"v1/": "reader"}, rule("v1/ab", "deny"))
    assert user.capabilities("v1/ab/") == ["deny"]
    assert not user.allow("list", "v1/ab/").allowed
    assert acl({"v1/": "reader"}, rule("v1/ab/", "deny")).capabilities("v1/ab") == ["read"]


def test_a_grant_adds_to_the_rule_that_applies_to_listing_a_folder():
    user = acl({"v1/": "reader"}, rule("v1/ab", "delete", "pagination_limit = 3"))
    assert user.capabilities("v1/ab/") == ["delete", "list", "read", "scan"]
    assert user.allow("list", "v1/ab/").pagination_limit == 3


def test_rules_for_other_spellings_apply_outside_of_kv():
    user = acl({"v1/": "reader"}, rule("auth/users/Ann", "read"))
    names = [PathName(1, 0, str.lower)]
    assert user.capabilities("auth/users/ann", names) == ["read"]
    assert user.decide("read", "auth/users/ann", None, names=names).allowed


def test_grants_follow_their_mount():
    router = mounts()
    user = acl({"v1/a": "reader"}, router=router)
    assert user.allow("read", "v1/a").allowed
    router.add(mount("v1", KvV1, uuid="new"))
    router.add(mount("moved", KvV2, uuid="v1"))
    assert not user.allow("read", "v1/a").allowed
    assert user.allow("read", "moved/data/a").allowed


@pytest.mark.parametrize(
    ("levels", "op", "path", "filtered"),
    [
        ({"v2/a/": "reader", "v2/a/b": "editor", "v2/c": "writer"}, "list", "v2/metadata/a/", False),
        ({"v2/a/": "editor", "v2/a/b": "reader"}, "list", "v2/metadata/a", False),
        ({"v2/a/": "reader", "v2/a/b": "writer"}, "list", "v2/metadata/a/", True),
        ({"v2/a/b": "reader"}, "list", "v2/metadata/a/", True),
        ({"v2/a/": "writer", "v2/a/b": "reader"}, "list", "v2/metadata/a/", True),
        ({"v2/a/": "reader"}, "list", "v2/detailed-metadata/a/", True),
        ({"v2/a/": "reader"}, "scan", "v2/metadata/a/", True),
    ],
)
def test_a_list_is_filtered_unless_everything_is_readable(levels, op, path, filtered):
    decision = acl(levels).allow(op, path)
    assert (decision.allowed, decision.filter_path) == (True, FILTER if filtered else "")


def test_the_filter_is_decided_for_each_request():
    user = acl({"v1/": "reader", "v1/a/b": "writer"}, rule("v1/own/", "list"))
    requests = [("list", "v1/a/"), ("list", "v1/b/"), ("scan", "v1/b/"), ("list", "v1/own/")]
    assert [user.allow(op, path).filter_path for op, path in requests] == [FILTER, "", FILTER, ""]


def test_a_filtered_list_has_only_what_leads_to_something_readable():
    levels = {"v2/a/b": "reader", "v2/c": "reader", "v2/d": "writer", "v2/e/": "writer", "v2/f": "reader"}
    user = acl(levels, rule("v2/metadata/f", "deny") + rule("v2/+/g", "read") + rule("v2/detailed-metadata/h", "read"))
    keys = ["a", "a/", "c", "c/", "d", "e/", "f", "g"]
    assert user.visible_keys(FILTER, "v2/metadata/", keys) == ["a/", "c", "g"]
    assert user.visible_keys(FILTER, "v2/detailed-metadata/", [*keys, "h"]) == ["a/", "c", "g", "h"]
    assert user.visible_keys(FILTER, "unshared/", keys) == []
    hidden = acl({"v2/": "reader"}, rule("v2/detailed-metadata/a", "deny"))
    assert hidden.visible_keys(FILTER, "v2/detailed-metadata/", ["a", "b"]) == ["b"]
    assert hidden.visible_keys(FILTER, "v2/metadata/", ["a", "b"]) == ["a", "b"]
    assert acl({"v1/a": "reader"}).visible_keys(FILTER, "v1/", ["a", "b"]) == ["a"]


def test_a_folder_is_uniform_if_no_rule_or_grant_inside_of_it_differs():
    levels = {"v2/": "reader", "v2/a/x": "reader", "v2/b/x": "editor"}
    user = acl(levels, rule("v2/data/c/x", "deny"), family={"v2/d/x": "reader"})
    folders = ["", "v2/", "v2/data/", *(f"v2/data/{name}/" for name in "abcde"), "unshared/"]
    assert [folder for folder in folders if user.is_uniform(folder)] == ["v2/data/a/", "v2/data/e/", "unshared/"]
    assert not acl(levels).is_uniform("v2/")
    assert acl({"v1/a/": "reader", "v1/a/x": "reader"}).is_uniform("v1/a/")


def test_grants_under_finds_the_mounts_and_folders_that_contain_a_grant():
    user = acl({"v1/a/b/c": "writer", "v2/a/b": "writer"}, rule("other/x", "read"))
    for prefix in ("", "v1/", "v1/a/", "v1/a/b/c", "v2/", "v2/data/a/", "other/"):
        assert user.grants_under(prefix), prefix
    for prefix in ("v1/b/", "v2/data/b/", "unshared/", "missing/"):
        assert not user.grants_under(prefix), prefix


def test_the_resultant_acl_includes_grants_and_their_parent_folders():
    levels = {"v1/a/b/": "reader", "v1/a/b/c/d": "editor", "v1/w/x": "writer"}
    policy = rule("v1/a/b/p", "delete") + rule("v1/a/b/q*", "deny") + rule("other", "update read patch")
    assert acl(levels, policy).resultant() == {
        "root": False,
        "exact_paths": {
            "other": {"capabilities": ["read", "update", "patch"]},
            "v1/": {"capabilities": ["list"]},
            "v1/a/": {"capabilities": ["list"]},
            "v1/a/b/c/d": {"capabilities": ["create", "delete", "read", "update"]},
            "v1/a/b/p": {"capabilities": ["delete", "read"]},
            "v1/w/x": {"capabilities": ["create", "update"]},
        },
        "glob_paths": {"v1/a/b/": {"capabilities": ["list", "read", "scan"]}, "v1/a/b/q": {"capabilities": ["deny"]}},
    }


def test_the_resultant_acl_has_each_endpoint_of_version_2():
    exact = acl({"v2/a": "reader"}).resultant()["exact_paths"]
    assert exact["v2/data/a"] == {"capabilities": ["read"]}
    assert exact["v2/destroy/a"] == {"capabilities": ["deny"]}
    assert exact["v2/metadata/"] == {"capabilities": ["list"]}
    assert "v2/data/" not in exact
