"""A password that looks like a number is never rewritten silently."""

import pytest
from caveau.server.maintenance.apply.documents import as_yaml, parse


@pytest.mark.parametrize("text", ["48151e62", "2412.1980", "1e234567", "-0", "1.10", "9" * 24])
def test_yaml_keeps_what_a_number_would_change(text):
    assert next(parse("a.yaml", f"a: {text}")).value == text


@pytest.mark.parametrize("value", [0, -5, 2.0, 0.25, 1e-5, 4.8151e66, 1e20, "48151e62", "1e6"])
def test_an_exported_value_keeps_its_type(value):
    assert repr(next(parse("a.yaml", as_yaml({"a": value}))).value) == repr(value)


@pytest.mark.parametrize(("name", "text", "count"), [
    ("a.hcl", "a = 48151e62\nb = 0123", 2), ("a.json", '{"a": 2412.1980}', 1), ("a.hcl", "a = [1, 1.5, 1e6]", 0),
])  # fmt: skip
def test_formats_that_require_quotes_warn(name, text, count):
    warnings = []
    list(parse(name, text, warnings.append))
    assert len(warnings) == count
