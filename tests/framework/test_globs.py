"""Patterns with ``*``."""

from __future__ import annotations

import time

import pytest
from caveau.framework.globs import matches


@pytest.mark.parametrize(("text", "glob", "expected"), [
    ("web", "web", True), ("web", "we", False), ("web", "*", True), ("", "*", True), ("web", "w*b", True),
    ("aba", "ab*ba", False), ("abba", "ab*ba", True), ("a.b", "a?b*", False), ("a\nb", "a*b", True),
    ("a-x-b-y-c", "a*b*c", True), ("a-c-b", "a*b*c", False), ("aXbb", "a*b*b", True), ("ab", "a*b*b", False),
    ("a*b", "a*b", True), ("ab", "a**b", True),
])  # fmt: skip
def test_matches(text, glob, expected):
    assert matches(text, [glob]) is expected


def test_a_long_name_is_compared_quickly():
    """Names come from tokens that have not been verified yet."""
    started = time.process_time()
    assert not matches("-prod-" * 1000, ["*-prod-*-prod-*-prod-*y*"])
    assert time.process_time() - started < 0.5
