"""A password that looks like a number is never rewritten silently."""

import pytest
from caveau.cli import values
from caveau.server.apply.documents import as_yaml, parse


@pytest.mark.parametrize("text", ["48151e62", "2412.1980", "1e234567", "-0", "1.10", "9" * 24, "TRUE", "False"])
def test_yaml_keeps_what_a_conversion_would_change(text):
    warnings = []
    assert next(parse("a.yaml", f"a:\n  - {text}\n  - '{text}'", warnings.append)).value == [text, text]
    assert [warning.split()[0] for warning in warnings] == ["a.yaml:2:"]
    assert text not in warnings[0]


@pytest.mark.parametrize("name", ["a.yaml", "a.json"])
def test_a_small_decimal_is_a_number(name):
    assert next(parse(name, '{"a": 0.00001}' if "json" in name else "a: 0.00001", pytest.fail)).value == 0.00001


@pytest.mark.parametrize("value", [0, -5, 2.0, 0.25, 1e-5, 4.8151e66, 1e20, "48151e62", "1e6"])
def test_an_exported_value_keeps_its_type(value):
    assert repr(next(parse("a.yaml", as_yaml({"a": value}))).value) == repr(value)


def test_a_fraction_that_the_cli_has_read_can_be_exported():
    assert as_yaml(values.loads('{"rate": 190.5}')) == "rate: 190.5\n"


@pytest.mark.parametrize(("name", "text", "count"), [
    ("a.hcl", "a = 48151e62\nb = 0123", 2), ("a.json", '{"a": 2412.1980}', 1), ("a.hcl", "a = [1, 1.5, 1e6]", 0),
])  # fmt: skip
def test_formats_that_require_quotes_warn(name, text, count):
    warnings = []
    list(parse(name, text, warnings.append))
    assert len(warnings) == count


async def test_a_parameter_follows_its_declared_type(home):
    home.file("a.yaml", "sys/auth/up: {type: userpass, description: 1.00, config: {max_lease_ttl: 3600.00}}\n"
                        "auth/up/users/ann: {password: a, token_num_uses: 10e1, token_ttl: 90.50}")  # fmt: skip
    await home.apply()
    tuning = await home.read("sys/auth/up/tune")
    assert (tuning["description"], tuning["max_lease_ttl"]) == ("1.00", 3600)
    user = await home.read("auth/up/users/ann")
    assert (user["token_num_uses"], user["token_ttl"]) == (100, 90)
    assert await home.plan() == []
