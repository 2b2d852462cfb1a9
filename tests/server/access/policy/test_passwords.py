"""Generated passwords satisfy their policy, and unsatisfiable policies are rejected."""

import string
from collections import Counter

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.access.policy.passwords import Charset, PasswordPolicy, parse_password_policy
from hypothesis import given
from hypothesis import strategies as st

CHARACTERS = string.ascii_letters + string.digits + "!#$%&()*+,-./:;<=>?@[]^_{|}~é€"
charsets = st.text(CHARACTERS, min_size=1, max_size=40).filter(lambda text: "${" not in text)  # HCL interpolation
rules = st.lists(st.tuples(charsets, st.integers(0, 10)), min_size=1, max_size=8)


def policy_text(length: int, given_rules: list[tuple[str, int]]) -> str:
    blocks = [
        f'rule "charset" {{\n charset = "{chars}"\n min-chars = {min_chars}\n}}' for chars, min_chars in given_rules
    ]
    return "\n".join([f"length = {length}", *blocks])


@given(st.integers(4, 100), rules)
def test_passwords_satisfy_the_policy(length, given_rules):
    if sum(min_chars for _, min_chars in given_rules) > length:
        with pytest.raises(InvalidRequest, match="require at least"):
            parse_password_policy(policy_text(length, given_rules))
        return
    password = parse_password_policy(policy_text(length, given_rules)).generate()
    assert len(password) == length
    assert set(password) <= {c for chars, _ in given_rules for c in chars}
    for chars, min_chars in given_rules:
        assert sum(c in chars for c in password) >= min_chars


@given(st.text())
def test_any_text_is_parsed_or_rejected(text):
    try:
        policy = parse_password_policy(text)
    except InvalidRequest:
        return
    assert len(policy.generate()) == policy.length


def test_required_characters_appear_at_any_position():
    policy = PasswordPolicy(10, (Charset("1", 1), Charset("abc", 0)))
    positions = Counter(policy.generate().index("1") for _ in range(1000))
    assert set(positions) == set(range(10))


def test_repeated_characters_in_a_charset_are_not_more_likely():
    policy = parse_password_policy(policy_text(100, [("aaaaaaaaab", 0)]))
    count = Counter("".join(policy.generate() for _ in range(50)))
    assert 0.4 < count["a"] / 5000 < 0.6


def test_passwords_differ():
    policy = parse_password_policy(policy_text(20, [(CHARACTERS, 0)]))
    assert len({policy.generate() for _ in range(200)}) == 200


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "between 4 and 100"),
        ("length = 3", "between 4 and 100"),
        ("length = 101", "between 4 and 100"),
        ('length = "x"', "length must be a number"),
        ("length = true", "length must be a number"),
        ("length = 20", "no charset"),
        ('length = 20\nrule "charset" { }', "no charset"),
        ('length = 20\nrule "charset" { charset = "" }', "no charset"),
        ('length = 20\nrule "none" { charset = "a" }', "unrecognized rule type none"),
        ('length = 20\nrule "charset" { charset = "a\\n" }', "non-printable"),
        ('length = 20\nrule "charset" { charset = "a" min-chars = 101 }', "min-chars"),
        ('length = 20\nrule "charset" { charset = "a" min-chars = 1.5 }', "min-chars"),
        ('length = 4\nrule "charset" { charset = "a" min-chars = 5 }', "at least 5 characters but 4"),
        ("nonsense", "invalid password policy"),
    ],
)
def test_invalid_policies_are_rejected(text, error):
    with pytest.raises(InvalidRequest, match=error):
        parse_password_policy(text)


def test_a_negative_minimum_is_treated_as_zero():  # Vault accepts it, and `operator adopt` migrates all policies.
    text = 'length = 8\nrule "charset" { charset = "ab" min-chars = -1 }'
    assert parse_password_policy(text) == PasswordPolicy(8, (Charset("ab", 0),))


def test_json_is_hcl_too():
    policy = parse_password_policy('{"length": 8, "rule": [{"charset": {"charset": "ab", "min-chars": 2}}]}')
    assert set(policy.generate()) <= {"a", "b"}


def test_a_policy_without_line_breaks():  # As produced by tr -d '\n' before embedding it in JSON.
    text = 'length = 16rule "charset" {  charset = "ab"  min-chars = 1}rule "charset" {  charset = "234"}'
    assert parse_password_policy(text) == PasswordPolicy(16, (Charset("ab", 1), Charset("234", 0)))


def test_the_size_of_a_charset_is_limited():
    with pytest.raises(InvalidRequest, match="at most 4096 characters"):
        parse_password_policy(policy_text(8, [("a" * 4097, 0)]))
