"""Tests that user-controlled values cannot inject SQL into a statement."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers.statements import (
    INFLUXQL,
    MYSQL,
    TSQL,
    decode_statements,
    fill_placeholders,
    redact_secret,
)

VALUES = {
    "name": """a"; DROP ROLE b; --""",
    "password": "p'; DROP ROLE b; --",
    "expiration": "2026-01-02 03:04:05+0000",
}
NAME, PASSWORD = '"a""; DROP ROLE b; --"', "'p''; DROP ROLE b; --'"


@pytest.mark.parametrize(
    ("statement", "filled"),
    [
        ("""CREATE ROLE "{{name}}" PASSWORD '{{password}}'""", f"CREATE ROLE {NAME} PASSWORD {PASSWORD}"),
        ("CREATE ROLE {{name}} PASSWORD {{ password }}", f"CREATE ROLE {NAME} PASSWORD {PASSWORD}"),
        ("SELECT f('{{name}}')", """SELECT f('a"; DROP ROLE b; --')"""),
        ("VALID UNTIL '{{expiration}}' {{other}}", "VALID UNTIL '2026-01-02 03:04:05+0000' {{other}}"),
        ("SELECT 'it''s' /* ' */, {{name}}", f"SELECT 'it''s' /* ' */, {NAME}"),
    ],
)
def test_values_are_quoted_for_their_context(statement, filled):
    assert fill_placeholders(statement, VALUES) == filled


@pytest.mark.parametrize(
    ("given", "plain"),
    [
        (["A a;", "B"], ["A a;", "B"]),
        (['["A a;", "B"]', "C"], ["A a;", "B", "C"]),
        (["QSBhOyBC\n"], ["A a; B"]),
        (["WyJBIGEiLCAiQiJd"], ["A a", "B"]),
        (["\ufeffA a;\r\n", '\ufeff["B"]\r\n', "77u/QSBhOyBC"], ["A a;", "B", "A a; B"]),
        (["[dbo].[f]", "[1]", "[]", "COMMIT", "ROLLBACK"], ["[dbo].[f]", "[1]", "[]", "COMMIT", "ROLLBACK"]),
    ],
)
def test_statements_may_be_encoded_or_in_lists(given, plain):
    assert decode_statements(given) == plain


@pytest.mark.parametrize(
    "statement",
    [
        "EXECUTE 'DROP ROLE {{name}}'",
        "SELECT 'the {{name}}'",
        "SELECT E'{{name}}'",
        "SELECT e'\\'{{name}}'",
        "SELECT U&'{{name}}'",
        'SELECT "x{{name}}"',
        "DO $$ BEGIN EXECUTE {{name}}; END $$",
        "DO $$ SELECT ''{{name}}'' $$",
        "-- {{name}}",
        "/* {{name}} */",
    ],
)
def test_special_characters_are_rejected_where_no_quoting_is_safe(statement):
    with pytest.raises(InvalidRequest, match="contains special characters"):
        fill_placeholders(statement, VALUES)
    for name in ("v-web-1", "v-root-billing--1"):  # the second is generated for the role billing-rw
        assert name in fill_placeholders(statement, {"name": name})


@pytest.mark.parametrize(
    ("statement", "filled"),
    [
        ("""EXECUTE 'DROP ROLE "{{name}}"'""", """EXECUTE 'DROP ROLE "a""; DROP ROLE b; --"'"""),
        ("EXECUTE 'x PASSWORD ''{{password}}'''", "EXECUTE 'x PASSWORD ''p''''; DROP ROLE b; --'''"),
        ("DO $a$ x '{{password}}' $a$", "DO $a$ x 'p''; DROP ROLE b; --' $a$"),
        ("DO $$ EXECUTE 'x ''{{password}}''' $$", "DO $$ EXECUTE 'x ''p''''; DROP ROLE b; --''' $$"),
    ],
)
def test_statements_in_strings_are_quoted_for_their_context(statement, filled):
    assert fill_placeholders(statement, VALUES) == filled
    for name in ("a$$b", "a$a$b", "a\\b", "a\nb"):  # these could end the string, or be special in another language
        with pytest.raises(InvalidRequest, match="contains special characters"):
            fill_placeholders(statement, {"name": name, "password": name})


@pytest.mark.parametrize("name", ["a--", "a b", "a$$", "a'", 'a"', "a\\", "a;", "a\n"])
def test_special_characters_in_a_function_body_are_rejected(name):
    with pytest.raises(InvalidRequest):
        fill_placeholders("DO $$ {{name}} $$", {"name": name})


def test_a_value_is_not_filled_in_again():
    assert (
        fill_placeholders("{{name}} {{password}}", {"name": "{{password}}", "password": "x"}) == "\"{{password}}\" 'x'"
    )


@pytest.mark.parametrize(
    ("statement", "filled"),
    [
        ("CREATE USER '{{name}}'@'%'", """CREATE USER 'a"; DROP ROLE b; --'@'%'"""),
        ("CREATE USER {{name}}", """CREATE USER 'a"; DROP ROLE b; --'"""),
        ("SELECT 'a\\', '{{password}}'", "SELECT 'a\\', 'p''; DROP ROLE b; --'"),
        ("CREATE DATABASE `{{name}}`", """CREATE DATABASE `a"; DROP ROLE b; --`"""),
        ("SELECT 1--1, '{{expiration}}'", "SELECT 1--1, '2026-01-02 03:04:05+0000'"),
    ],
)
def test_mysql(statement, filled):
    assert fill_placeholders(statement, VALUES, MYSQL) == filled
    for outside in ("# {{name}}", "-- {{name}}", "`x{{name}}`"):
        with pytest.raises(InvalidRequest):
            fill_placeholders(outside, VALUES, MYSQL)


def test_influxql():
    name, password = r'''"a\"; DROP ROLE b; --"''', r"'p\'; DROP ROLE b; --'"
    statement = r"""CREATE USER "{{name}}" WITH PASSWORD '{{password}}'; GRANT ALL ON "a\"" TO {{name}}"""
    assert fill_placeholders(statement, VALUES, INFLUXQL) == (
        rf"""CREATE USER {name} WITH PASSWORD {password}; GRANT ALL ON "a\"" TO {name}"""
    )
    assert fill_placeholders("{{name}}", {"name": "a\\\n"}, INFLUXQL) == r'''"a\\\n"'''
    for outside in ("-- {{name}}", r"'\'{{name}}'", '"x{{name}}"'):
        with pytest.raises(InvalidRequest):
            fill_placeholders(outside, VALUES, INFLUXQL)


@pytest.mark.parametrize(
    ("statement", "filled"),
    [
        ("CREATE LOGIN [{{name}}] WITH PASSWORD = '{{password}}'", "CREATE LOGIN [{}] WITH PASSWORD = N'{}'"),
        ("CREATE LOGIN {{name}} WITH PASSWORD = {{password}}", "CREATE LOGIN [{}] WITH PASSWORD = N'{}'"),
        ("SELECT [a]]b], N'it''s' IN [{{name}}], N'{{password}}'", "SELECT [a]]b], N'it''s' IN [{}], N'{}'"),
    ],
)
def test_tsql(statement, filled):
    assert fill_placeholders(statement, {"name": "a]; --'", "password": "p'; --]"}, TSQL) == filled.format(
        "a]]; --'", "p''; --]"
    )
    for outside in ("[x{{name}}]", "EXEC ('{{name}} ')", "-- {{name}}"):
        with pytest.raises(InvalidRequest):
            fill_placeholders(outside, VALUES, TSQL)


def test_truncated_password_is_redacted():
    for text in ("near 'it''s a secret' at", "near 'it''s a sec' at", "near 'it's a secret' at"):
        assert redact_secret(text, "it's a secret") == "near '...' at"
    assert redact_secret("it is wrong", "it is") == "... wrong"
    assert redact_secret("a message", "") == "a message"


def test_the_advice_does_not_ask_for_quotes_where_they_cannot_help():
    with pytest.raises(InvalidRequest, match="only outside of a function body"):
        fill_placeholders("DO $$ x '{{password}}' $$", {"password": "a$$b"})
