"""The index of rule paths, compared with a naive regular expression matcher on all short paths."""

import re
from itertools import product

import pytest
from caveau.server.access.policy.paths import (
    PathRules,
    can_match_prefix,
    has_wild_segment,
    normalize_slashes,
    specificity,
)


def joined(segments, lengths):
    return ["/".join(parts) for length in lengths for parts in product(segments, repeat=length)]


PATHS = [path for path in joined(["a", "ab", "X", ""], (1, 2, 3)) if not path.startswith("/")]
RULES = [
    path + end
    for path in joined(["a", "ab", "+"], (1, 2)) + joined(["a", "+"], (3,))
    for end in ("", "*", "/", "/*")
    if not (path + end).endswith("+*")
] + ["*", "X", "X*"]


def pattern(rule):
    return re.compile(rule.replace("*", ".*").replace("+", "[^/]*"))


def priority(rule):
    """Return a sort key for Vault's priority order: exact match, later first wildcard, no glob, fewer ``+``, longer,
    then lexicographically greater.
    """
    first = re.search(r"[+*]", rule)
    text = rule.removesuffix("*")
    return (first is None, first.start() if first else 0, text == rule, -rule.count("+"), len(text), text)


@pytest.mark.parametrize("path", ["a", "X", "a/", "a/ab", "ab/X", "a/a/a", "a//a", "X/a/", "a/ab/a/a", ""])
def test_rules_apply_in_the_order_of_their_priority(path):
    remaining = {rule: rule for rule in RULES}
    for rule in sorted((rule for rule in RULES if pattern(rule).fullmatch(path)), key=priority, reverse=True):
        rules = PathRules(remaining)
        assert rules.find(path) == rules.find("//" + path) == rules.get(rule) == rule
        del remaining[rule]
    assert PathRules(remaining).find(path) is None
    assert PathRules(remaining).get("*") is None


def test_a_directory_also_has_the_rules_for_its_name():
    rules = {rule: rule for rule in ["X/b/", "X/b", "X/b/*", "X/+", "X/*"]}
    for rule in list(rules):
        assert PathRules(rules).find_for_list("/X/b/") == rule
        del rules[rule]
    assert PathRules({"X/b/": 1, "X/": 2}).find_for_list("X/b") is None
    assert PathRules({"X/b": 1}).find_for_list("X/b") == 1


@pytest.mark.parametrize(
    "prefix", ["", "a", "ab", "X", "a/", "a/a", "a/ab", "X/", "ab/X/", "a/a/", "a/a/ab", "a/ab/a/"]
)
def test_the_rules_that_can_match_below_a_prefix(prefix):
    below = [prefix + rest for rest in {*PATHS, *(f"{start}/{path}" for start in ("", "b") for path in PATHS), "b"}]
    below += [prefix + "a/a/a/", prefix + "/a/a/", prefix + "a/a/a/a"]
    rules = PathRules({rule: rule for rule in RULES})
    reaching = sorted(rule for rule in RULES if any(map(pattern(rule).fullmatch, below)))
    assert sorted(rules.matching_prefix(prefix)) == sorted(rules.matching_prefix("/" + prefix)) == reaching
    whole = {rule for rule in RULES if rule.endswith("*") and prefix.startswith(rule[:-1])}
    assert sorted(rules.partially_matching_prefix("/" + prefix)) == [rule for rule in reaching if rule not in whole]


def test_a_plus_before_a_glob_is_assumed_to_reach_any_name():
    assert can_match_prefix("a/+*", "a/b/c")


def test_literal_paths_have_no_wildcards_and_yield_to_rules():
    rules = PathRules({"b": "rule"}, {("a/+", False): "exact", ("c/+/", True): "prefix", ("b", False): "literal"})
    assert [rules.find(path) for path in ("a/+", "a/x", "c/+/d", "c/x/d", "b")] == [
        "exact",
        None,
        "prefix",
        None,
        "rule",
    ]


def test_a_plus_is_a_wildcard_at_the_start_of_a_segment():
    assert [has_wild_segment(path) for path in ("+", "+/a", "a/+b", "+a", "a+/b")] == [True, True, True, False, False]


@pytest.mark.parametrize(
    ("path", "name", "directory"),
    [("a/b", "a/b", "a/b"), ("a/b/", "a/b", "a/b/"), ("/a//b", "a/b", "a/b/"), ("/a", "/a", "/a")],
)
def test_usual_slashes(path, name, directory):
    assert (normalize_slashes(path, folder=False), normalize_slashes(path, folder=True)) == (name, directory)


def test_the_specificity_of_a_rule_does_not_depend_on_its_letters():
    assert specificity("a/b") == specificity("a/c") > specificity("a/b*") > specificity("a/+") > specificity("a/*")
    assert specificity("a/+/bb") > specificity("a/+/b") > specificity("a/+/+/b")


def test_a_literal_path_is_exact_unless_it_is_a_prefix_and_then_precedes_patterns():
    rules = PathRules({"c/+/*": "pattern", "c/+/d": "pattern"}, {("a", False): "exact", ("c/+/", True): "literal"})
    assert [rules.find(path) for path in ("ab", "c/+/d", "c/x/d")] == [None, "literal", "pattern"]


def test_a_plus_at_the_start_of_a_name_is_literal_and_makes_a_rule_longer():
    assert PathRules({"a/*": "short", "a/+b*": "long"}).find("a/+bc") == "long"
