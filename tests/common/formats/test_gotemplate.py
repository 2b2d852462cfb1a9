"""The Go template parser. The tests of the agent and of username and address templates cover the language."""

import random

import pytest
from caveau.common.formats.gotemplate import TemplateSyntaxError, parse


class _MeteredText(str):
    """A text that adds up the characters that are copied from it or searched in it."""

    __slots__ = ("touched",)

    def __getitem__(self, key):
        part = super().__getitem__(key)
        self.touched += len(part)
        return part

    def count(self, part, start=None, end=None):
        return self[start:end].count(part)

    def find(self, part, start=0):
        index = super().find(part, start)
        self.touched += (index if index >= 0 else len(self)) - start
        return index


def test_the_cost_of_an_action_does_not_depend_on_the_text_around_it():
    """A parser that counts lines from the start, or copies the rest, for each action touches a thousand times more."""
    actions, text = "{{ print 1 }}{{/* comment */}}\n" * 2000, "x" * 100_000
    source = _MeteredText(text + actions + text)
    source.touched = 0
    parse(source)
    assert len(source) <= source.touched < 5 * len(source)


def test_errors_name_the_line_after_trimmed_text_comments_and_raw_strings():
    with pytest.raises(TemplateSyntaxError, match="line 6: "):
        parse("a\n{{-\n`b\nc` }}{{/*\n*/ -}}\n{{ ) }}")


def test_invalid_input_raises_only_syntax_errors():
    fragments = ["{{", "}}", "{{ ", " }}", "{{- ", " -}}", " ", *"()|,=.$\"'`\\ä", ":=", "/*", "*/", "0x", "09", "1e",
                 "if ", "else", "end", "define ", "block ", "template ", '"a"', r"'\xff'", r"'\nn'",
                 r'"\ud800"']  # fmt: skip
    generator = random.Random(1)
    parsed_count = 0
    for _ in range(3000):
        source = "{{" + "".join(generator.choices(fragments, k=generator.randint(0, 6))) + "}}"
        try:
            parse(source)
        except TemplateSyntaxError:
            continue
        parsed_count += 1
    assert 0 < parsed_count < 3000
