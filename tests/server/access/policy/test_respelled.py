"""Which rule applies to a canonical path if rules spell its names differently."""

import unicodedata
from functools import partial
from types import SimpleNamespace

import pytest
from caveau.server.access.policy import ACL, parse_policy
from caveau.server.mounts.path_names import PathName

ROUTE = SimpleNamespace(sudo=False, any_token=False)


def normalize(name):
    return name.strip(" /").lower()


def compile_rules(rules, value=""):
    text = "\n".join(f'path "{path}" {{ capabilities = ["{word}"] }}' for path, word in rules.items())
    entity = SimpleNamespace(name=value, aliases={})
    return ACL([parse_policy("p", text.replace("NAME", "{{identity.entity.name}}"))], entity, now=0)


def allowed(acl, op, path, following=0, segments=1, normalize=normalize):
    return acl.decide_without_body(op, path, ROUTE, [PathName(segments, following, normalize)]).allowed


@pytest.mark.parametrize("rule", ["a/u/Ann", "a/u/ ann ", "a/u/Ann/", "a/u/An*", "+/u/Ann ", "+/u/An*", "a/*", "+/+/+"])
@pytest.mark.parametrize("op", ["read", "delete"])
def test_a_rule_applies_to_the_canonical_spelling(rule, op):
    assert allowed(compile_rules({rule: op}), op, "a/u/ann")
    assert not allowed(compile_rules({rule: "deny", "+/*": op}), op, "a/u/ann")


@pytest.mark.parametrize(
    "rule", ["A/u/ann", "a/u/an", "a/u/ann *", "a/u/ann/*", "+/u/ann *", "+/u/an", "a/u/*/", "+/u/+ ", "+/u/*/"]
)
def test_normalization_does_not_widen_a_rule(rule):
    assert not allowed(compile_rules({rule: "read"}), "read", "a/u/ann")


@pytest.mark.parametrize(
    ("first", "second"), [("u/Ann", "u/ann"), ("u/A*", "u/a*"), ("+/Ann", "+/ann"), ("+/A*", "+/a*")]
)
def test_rules_for_several_spellings_are_merged(first, second):
    acl = compile_rules({first: "read", second: "update"})
    assert allowed(acl, "read", "u/ann")
    assert acl.decide_without_body("update", "u/ann", ROUTE, [PathName(1, 0, normalize)]).path == first
    assert not allowed(compile_rules({first: "deny", second: "read"}), "read", "u/ann")


@pytest.mark.parametrize("start", ["u", "+"])
def test_a_rule_with_a_trailing_slash_allows_no_write_and_hides_no_other_rule(start):
    assert not allowed(compile_rules({f"{start}/Ann/": "update"}), "update", "u/ann")
    assert not allowed(compile_rules({f"{start}/Ann/": "deny", "+/*": "update"}), "update", "u/ann")
    assert allowed(compile_rules({f"{start}/Ann/": "list", "+/*": "read"}), "read", "u/ann")


@pytest.mark.parametrize("op", ["list", "scan"])
@pytest.mark.parametrize("path", ["u/ann", "u/ann/"])
def test_the_rule_for_a_directory_precedes_the_rule_for_its_name(op, path):
    assert allowed(compile_rules({"u/Ann/": op, "u/ann": "deny"}), op, path)
    assert allowed(compile_rules({"u/Ann": op}), op, path)
    assert allowed(compile_rules({"u/Ann/keys/": op}), op, path.replace("ann", "ann/keys"), following=1)


def test_decisions_for_other_operations_and_directories_are_not_mixed_up():
    acl = compile_rules({"u/Ann/": "read", "u/Bob/": "list", "v/Cy": "read"})
    for number in range(40):
        assert not allowed(acl, "read", f"{number}/ann")
        assert [allowed(acl, *request) for request in [("read", "u/ann"), ("list", "u/bob/"), ("read", "v/cy")]] == [
            True
        ] * 3
    assert len(acl._respelled._cache) <= 32


def test_a_path_can_have_several_names():
    names = [PathName(1, 2, normalize), PathName(1, 0, normalize)]
    assert compile_rules({"u/Ann/k/One": "read"}).decide_without_body("read", "u/ann/k/one", ROUTE, names).allowed


@pytest.mark.parametrize(
    ("rule", "value", "expected"),
    [
        ("u/NAME", "Ann", True),
        ("u/NAME", "ann ", False),
        ("u/NAME", "ann/", False),
        ("u/NAME/", "Ann", True),
        ("u/NAME/", "ann/", False),
        ("u/NAME*", " a", False),
        ("+/NAME*", " a", False),
        ("u/NAME/*", "", False),
    ],
)
def test_only_the_letter_case_of_a_template_value_is_normalized_for_a_grant(rule, value, expected):
    assert allowed(compile_rules({rule: "read"}, value), "read", "u/ann") is expected
    assert not allowed(compile_rules({rule: "deny", "+/*": "read"}, value), "read", "u/ann")


def test_names_of_different_lengths_in_one_directory_are_not_mixed_up():
    acl = compile_rules({"u/A/B/k": "read", "u/C/K": "read"})
    assert allowed(acl, "read", "u/a/b/k", following=1, segments=2)
    assert not allowed(acl, "read", "u/c/k", following=1)


def test_the_whole_name_in_the_path_is_normalized():
    assert allowed(compile_rules({"u/ann": "read"}), "read", "u/Ann ")


@pytest.mark.parametrize("start", ["u", "+"])
def test_a_prefix_is_not_normalized_like_the_end_of_a_name(start):
    """The lower case of a sigma depends on whether it ends a word."""
    assert allowed(compile_rules({f"{start}/ΟΣ*": "read"}), "read", "u/ΟΣΑ".lower())


def test_a_template_for_a_directory_applies_in_another_letter_case():
    assert allowed(compile_rules({"u/NAME/": "list"}, "Ann"), "list", "u/ann/", normalize=str.lower)


@pytest.mark.parametrize(("rule", "name"), [("+/\N{FULLWIDTH PLUS SIGN}a", "+a"), ("+/+-*", "+a")])
def test_a_rule_stays_as_written_if_normalization_would_add_a_plus_sign_to_a_segment(rule, name):
    nfkc = partial(unicodedata.normalize, "NFKC")
    assert not allowed(
        compile_rules({rule: "read"}), "read", f"u/{name}", normalize=lambda text: nfkc(text).replace("-", "")
    )


@pytest.mark.parametrize("op", ["create", "update", "patch", "delete"])
def test_capabilities_combine_the_rules_that_decide_each_operation(op):
    def capabilities(text, path="u/ann"):
        return ACL([parse_policy("p", text)], now=0).capabilities(path, [PathName(1, 0, normalize)])

    with_slash = f'path "u/ann/" {{ capabilities = ["read", "list", "{op}"] }}\n'
    wildcard = f'path "u/*" {{ capabilities = ["{op}"] }}\n'
    assert capabilities(with_slash) == (["delete", "list", "read"] if op == "delete" else ["list", "read"])
    assert capabilities(with_slash, "u/ann/") == sorted(["list", "read", op])
    assert capabilities('path "u/ann/" { capabilities = ["read"] }\n' + wildcard) == sorted(["read", op])
    assert capabilities('path "u/ann/" { capabilities = ["deny"] }\n' + wildcard) == ["deny"]
    assert capabilities('path "u/*" { capabilities = ["deny"] }\n' + with_slash.replace('"read", ', "")) == (
        ["delete"] if op == "delete" else ["deny"]
    )
