"""The Go template parser. The tests of the agent and of username and address templates cover the language."""

from __future__ import annotations

import random
import time

import pytest
from caveau.framework.gotemplate import TemplateSyntaxError, parse


def _cpu_seconds_to_parse(source):
    start = time.thread_time()
    parse(source)
    return time.thread_time() - start


def test_the_cost_of_an_action_does_not_depend_on_the_text_around_it():
    """A parser that counts lines from the start, or copies the rest, for each action takes hundreds of times longer."""
    actions, text = "{{ print 1 }}{{/* comment */}}\n" * 2000, "x" * 4_000_000
    separately = _cpu_seconds_to_parse(actions) + 2 * _cpu_seconds_to_parse(text)
    assert min(_cpu_seconds_to_parse(text + actions + text) for _ in range(2)) < 20 * separately


def test_errors_name_the_line_after_trimmed_text_comments_and_raw_strings():
    with pytest.raises(TemplateSyntaxError, match="line 6: "):
        parse("a\n{{-\n`b\nc` }}{{/*\n*/ -}}\n{{ ) }}")


@pytest.mark.parametrize("legacy_syntax", [False, True])
def test_invalid_input_raises_only_syntax_errors(legacy_syntax):
    fragments = ["{{", "}}", "{{ ", " }}", "{{- ", " -}}", " ", *"()|,=.$\"'`\\ä", ":=", "/*", "*/", "0x", "09", "1e",
                 "if ", "else", "end", "define ", "block ", "template ", '"a"', r"'\xff'", r"'\nn'",
                 r'"\ud800"']  # fmt: skip
    generator = random.Random(1)
    parsed_count = 0
    for _ in range(3000):
        source = "{{" + "".join(generator.choices(fragments, k=generator.randint(0, 6))) + "}}"
        try:
            parse(source, legacy_syntax=legacy_syntax)
        except TemplateSyntaxError:
            continue
        parsed_count += 1
    assert 0 < parsed_count < 3000
