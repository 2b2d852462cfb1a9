"""Patterns with ``*``."""

import pytest
from caveau.common.formats.globs import matches


@pytest.mark.parametrize(("text", "glob", "expected"), [
    ("web", "web", True), ("web", "we", False), ("web", "*", True), ("", "*", True), ("web", "w*b", True),
    ("aba", "ab*ba", False), ("abba", "ab*ba", True), ("a.b", "a?b*", False), ("a\nb", "a*b", True),
    ("a-x-b-y-c", "a*b*c", True), ("a-c-b", "a*b*c", False), ("aXbb", "a*b*b", True), ("ab", "a*b*b", False),
    ("a*b", "a*b", True), ("ab", "a**b", True),
])  # fmt: skip
def test_matches(text, glob, expected):
    assert matches(text, [glob]) is expected


def test_a_long_name_is_compared_without_backtracking():
    """Names come from tokens that have not been verified yet. Backtracking would take years, and hit the timeout."""
    assert not matches("-prod-" * 1_000_000, ["*-prod-*-prod-*-prod-*y*"])
