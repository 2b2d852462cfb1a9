"""User-supplied regular expressions. ``tests/agent/test_template_values.py`` compares the results with Go's."""

import pytest
from caveau.common.formats.regex import Regex, RegexError


@pytest.mark.parametrize(("pattern", "text", "replacement", "expected"), [
    ("(.*)", "hunter2", "<$1>", "<hunter2>"),
    ("a*", "baaac", "-", "-b-c-"),
    ("", "ä\udcff", "-", "-ä-\udcff-"),
    ("[[:^alpha:]]", "ab12", "_", "ab__"),
    ("([$!])", "pa$s!", r"\$1", r"pa\$s\!"),
    ("(?P<n>a)(b)?", "a", "$n|${n}x|$nx|$2|$9|$01|$$|$|${", "a|ax|||||$|$|${"),
    ("a$", "a\n", "b", "a\n"),
    (".", "\udcff", "<$0>", "<\udcff>"),
])  # fmt: skip
def test_replacement_follows_go(pattern, text, replacement, expected):
    assert Regex(pattern).replace_all(text, lambda match: match.expand(replacement)) == expected


def test_nested_repetition_does_not_backtrack():
    assert not Regex("^([a-z0-9]+-?)+$").matches("a" * 10_000 + "=")


@pytest.mark.parametrize("pattern", ["(hunter2", "(?=hunter2)", "(?<!hunter2)a", r"(hunter2)\1", "hunter2\udcff"])
def test_a_rejected_pattern_appears_neither_in_the_error_nor_on_stderr(pattern, capfd):
    with pytest.raises(RegexError) as caught:
        Regex(pattern)
    assert "hunter2" not in str(caught.value)
    assert capfd.readouterr().err == ""
