"""Which rules restrict, and what they match of a secret or folder."""

from itertools import product

import pytest
from caveau.server.access.policy import parse_policy
from caveau.server.access.policy.paths import PathRules
from caveau.server.access.policy.restrictions import EVERYTHING, UNKNOWN, matched_part, restricts

READ = 'capabilities = ["read"]\n'
CONTROL_GROUP = 'control_group = { factor "f" { identity { group_names = ["g"] approvals = 1 } } }'


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (READ, False),
        ('capabilities = ["read", "deny"]', True),
        ("capabilities = []", True),
        *((READ + setting, True) for setting in (
            "min_wrapping_ttl = 1", "max_wrapping_ttl = 1", "pagination_limit = 1", "allowed_parameters = { a = [] }",
            "denied_parameters = { a = [] }", 'required_parameters = ["a"]', CONTROL_GROUP,
        )),
    ],
)  # fmt: skip
def test_which_rules_restrict(body, expected):
    assert restricts(parse_policy("p", f'path "a" {{\n{body}\n}}').rules[0]) is expected


def paths(segments, longest):
    return ["/".join(parts) for length in range(1, longest + 1) for parts in product(segments, repeat=length)]


def test_the_matched_part_agrees_with_the_matching_of_requests():
    for pattern in [path + end for path in paths(["a", "ab", "+"], 3) for end in ("", "*", "/", "/*")]:
        rule = PathRules({pattern: True})
        for path in paths(["a", "ab"], 2):
            assert matched_part(pattern, path) == (EVERYTHING if rule.find(path) else None), (pattern, path)
            part = matched_part(pattern, f"{path}/")
            relative = PathRules({} if part is None else {f"x/{part}": True})
            for name in paths(["a", "ab"], 2):
                assert rule.find(f"{path}/{name}") == relative.find(f"x/{name}"), (pattern, path, name)
            assert part is not None or not rule.find_for_list(f"{path}/"), (pattern, path)


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("{{x}}", UNKNOWN), ("a/{{x}}/c", UNKNOWN), ("a/b{{x}}{{y}}", UNKNOWN), ("a/b*{{x}}", UNKNOWN),
        ("a/+{{x}}/c", UNKNOWN), ("a/c{{x}}", None), ("b/{{x}}", None), ("a/bc/{{x}}/d", "{{x}}/d"),
    ],
)  # fmt: skip
def test_a_template_can_have_any_value(pattern, expected):
    assert matched_part(pattern, "a/bc/") == expected
