"""Go-compatible formatting of values as text, tables, JSON and YAML."""

import json
from typing import Any

import pytest
import yaml
from caveau.cli import values
from hypothesis import given
from hypothesis import strategies as st

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(), inner, max_size=4),
    max_leaves=12,
)


@pytest.mark.parametrize(
    ("value", "text"),
    [(None, "<nil>"), (True, "true"), (12, "12"), ("x", "x"), ([1, "x", {"z": None}], "[1 x map[z:<nil>]]"),
     ({"b": 1, "a": []}, "map[a:[] b:1]"), ({}, "map[]")],
)  # fmt: skip
def test_text_matches_gos_format(value: Any, text: str) -> None:
    assert values.to_text(value) == text


def test_numbers_keep_their_digits() -> None:
    parsed = values.loads('{"a": 1e3, "b": 1.10, "c": 12345678901234567890}')
    assert values.to_text(parsed) == "map[a:1e3 b:1.10 c:12345678901234567890]"
    assert values.to_json(parsed) == '{\n  "a": 1e3,\n  "b": 1.10,\n  "c": 12345678901234567890\n}'


def test_a_number_of_any_length_is_passed_on() -> None:
    number = "9" * 5000
    assert values.encode_json(values.loads(f'{{"n":{number}}}')) == f'{{"n":{number}}}'


def test_table_is_aligned_by_characters_and_has_no_empty_cell() -> None:
    assert values.format_table(("Key", "Value"), [("token_duration", "∞"), ("é", " padded "), ("c", "")]) == (
        "Key               Value\n---               -----\n"
        "token_duration    ∞\né                 padded\nc                 n/a"
    )


def test_json_is_escaped_as_go_escapes() -> None:
    assert values.to_json("<b>&é\u2028") == '"\\u003cb\\u003e\\u0026é\\u2028"'
    assert values.to_json({"a": {}, "b": [], "c": [1]}) == '{\n  "a": {},\n  "b": [],\n  "c": [\n    1\n  ]\n}'


@given(JSON)
def test_json_round_trips(value: Any) -> None:
    assert json.loads(values.to_json(value)) == value
    assert json.loads(values.to_compact_json(value)) == value


YAML_TEXT = st.text(st.characters(codec="utf-8")) | st.text(st.sampled_from("abn1ye.²:-=<#\n\x85 ~"), max_size=5)
YAML = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | YAML_TEXT,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(YAML_TEXT, inner, max_size=4),
    max_leaves=12,
)


@given(YAML)
def test_yaml_round_trips(value: Any) -> None:
    assert yaml.safe_load(values.to_yaml(values.loads(json.dumps(value)))) == value


@pytest.mark.parametrize(
    ("number", "text"),
    [("0.00001", "1.0e-05"), ("1e22", "1.0e+22"), ("1e3", "1000"), ("1.50", "1.5"), ("1e999", ".inf")],
)
def test_numbers_are_numbers_for_every_yaml_reader(number: str, text: str) -> None:
    assert values.to_yaml(values.loads(number)) == f"{text}\n"


@pytest.mark.parametrize(
    ("value", "text"),
    [("y", '"y"'), ("n", '"n"'), ("1", '"1"'), ("1e3", '"1e3"'), ("1:30", '"1:30"'), ("null", '"null"'),
     ("a: b", "'a: b'"),
     ("2026-11-24", '"2026-11-24"'), ("768h", "768h"), ("", '""'), ("a\nb\n", "|\n  a\n  b"),
     ("tab\there", '"tab\\there"')],
)  # fmt: skip
def test_yaml_quotes_what_could_be_read_as_something_else(value: str, text: str) -> None:
    assert values.to_yaml({"k": value}) == f"k: {text}\n"


def test_yaml_replaces_a_lone_surrogate() -> None:
    assert values.to_yaml(values.loads(r'{"k\udc80": "a\ud800é"}')) == "k\ufffd: a\ufffdé\n"


def test_yaml_orders_numbers_in_keys() -> None:
    assert values.to_yaml({"s10": 1, "s2": 2, "n": 3}) == '"n": 3\ns2: 2\ns10: 1\n'
