"""Translates the template syntax of releases up to 0.11.0 to Go's.

Stored templates are translated whenever they are rendered. New input is rejected if its translation differs from it.
"""

import re

# A string or a comment that is not closed also matches, which keeps the time linear.
_QUOTED = r'"(?:[^"\\\n]|\\.)*+"?|`[^`]*+`?|/\*.*?(?:\*/|\Z)'
_ACTION = re.compile(rf"(?s)\{{\{{(?:{_QUOTED}|(?!\}}\}}).)*+")
_JOINED_FIELD = r"""(?<=[\w)"`'])(?<!(?<![\w.])if)\.(?=[^\W\d])"""
_OPERAND = re.compile(rf"(?s){_QUOTED}|{_JOINED_FIELD}|(?<![\w.$])(?P<sign>[+-]?)(?P<word>\w+)")


def translate(template: str, *, is_address: bool = False) -> str:
    """Return a template that means in Go's syntax what ``template`` meant in the old one.

    Numbers were always decimal, ``.A.B`` was two fields, a raw string kept its carriage returns, and a ``{{`` that is
    never closed was text. In an address, a backslash only quoted the next character, and ``-size`` needed no quotes.
    """

    def translate_operand(operand: re.Match[str]) -> str:
        text, sign, word = operand[0], operand["sign"], operand["word"] or ""
        if word.isdecimal():
            return text if re.fullmatch("0*[0-7]", word) else f"{sign}{int(word)}"
        if text == "." and not is_address:
            return " ."
        if text[0] == "`" and (count := text.count("\r")):
            return '(printf "{}" {})'.format("%s" * (2 * count + 1), text.replace("\r", '` "\r" `'))
        if is_address and text[0] == '"':
            return re.sub(r'(\\["\\])|\\', r"\1", text)
        return f'"{text}"' if is_address and (sign or word[:1].isdecimal()) else text

    actions, delimiter, tail = template.rpartition("}}")
    translated = _ACTION.sub(lambda action: _OPERAND.sub(translate_operand, action[0]), actions)
    return translated + delimiter + (tail if is_address else tail.replace("{{", '{{"{{"}}'))
