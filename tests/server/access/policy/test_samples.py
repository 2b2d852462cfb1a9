"""Sample names stand for every name that rules can tell apart."""

from itertools import product

from caveau.server.access.policy.paths import PathRules
from caveau.server.access.policy.samples import relative_to, rule_segments, sample_names
from hypothesis import given
from hypothesis import strategies as st

PATTERNS = st.builds(
    lambda segments, end: "/".join(segments) + end,
    st.lists(st.sampled_from(["a", "ab", "+"]), min_size=1, max_size=3),
    st.sampled_from(["", "*", "/", "/*"]),
)
NAMES = ["/".join(parts) for depth in (1, 2, 3, 4) for parts in product(["a", "ab", "abc", "x"], repeat=depth)]


@given(st.lists(PATTERNS, max_size=4))
def test_each_secret_has_a_sample_that_the_same_rules_match(patterns):
    rules = [PathRules({pattern: True}) for pattern in patterns]

    def matches(name):
        return tuple(rule.find(f"a/{name}") for rule in rules)

    samples = sample_names(relative_to(map(rule_segments, patterns), "a/"))
    assert set(map(matches, NAMES)) <= {matches(name) for name in samples if not name.endswith("/")}


def test_no_sample_has_an_empty_segment():
    assert not [name for name in sample_names([rule_segments("a/")]) if "//" in name]
