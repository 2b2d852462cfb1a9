"""Reads and writes ``.env`` files with the quoting rules of Docker Compose, or in the raw form without quotes.

A file that `parse` accepts has the same values in Compose, except that Compose cannot read CR line endings.

A line is rejected if its value would depend on the shell's environment, or if a part of it would be lost.
``python-dotenv`` cannot be used, because its rules for ``$`` and for backslashes differ from Compose's. The UI has the
same code in ``ui/src/secrets/dotenv.ts``, and both are tested with ``ui/tests/secrets/dotenv-vectors.json``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple

_MAX_EXPANDED_CHARACTERS = 1 << 20  # References to references can grow exponentially.
_MAX_PROBLEMS = 20

_INLINE_SPACE = "\t\v\f\r \x85\xa0"
_SPACE = _INLINE_SPACE + "\n\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
_NAME = re.compile(r"[\w.\[\]-]+")
_BLANK_OR_COMMENT = re.compile(f"[{_SPACE}]+|#[^\n]*")
_ASSIGNMENT = re.compile(
    rf"(?:export[ \t]+|(?!export[ \t]))({_NAME.pattern})[{_INLINE_SPACE}]*(?:=|:(?![^{_SPACE}]))([{_INLINE_SPACE}]*)"
)
# Compose also accepts NAME:value, which an import rejects because a stray URL looks the same.
_COMPOSE_ASSIGNMENT = re.compile(rf"(?:export[ \t]+)?({_NAME.pattern})[{_INLINE_SPACE}]*[=:]([{_INLINE_SPACE}]*)")
_QUOTED = {quote: re.compile(rf"{quote}([^{quote}\\]*(?:\\.[^{quote}\\]*)*){quote}", re.DOTALL) for quote in "'\""}
_QUOTED_ASSIGNMENT = re.compile(
    rf"^[ \t]*(?:export[ \t]+)?{_NAME.pattern}[ \t]*=[ \t]*(?:{'|'.join(each.pattern for each in _QUOTED.values())})",
    re.DOTALL | re.MULTILINE,
)
_ESCAPE = re.compile(r"""\\([abfnrtv$"\\]|0[0-9]{0,3})""")
_CHARACTER_BY_ESCAPE = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}
_VARIABLE = "[_A-Za-z\u017f\u212a][_A-Za-z0-9\u017f\u212a]*"  # Go's case folding adds the long s and the Kelvin sign.
_REFERENCE = re.compile(rf"\$(?:\$|({_VARIABLE})|\{{(?:({_VARIABLE})\}})?)")

# Quoting does not stop bash or zsh from evaluating an array index, or the values of some variables of their own.
# Arithmetic runs the command in a[$(...)], also if it only names another variable that contains this text.
_EVALUATED_INDEX = re.compile(r"\w+(\[[0-9]+\])*\[(?![0-9]+\])")
_BALANCED_BRACKETS = re.compile(r"[^\[\]]*(\[[^\[\]]*\][^\[\]]*)*")  # an open index continues on the next lines
_ARITHMETIC_NAME = re.compile(
    r"BASHPID|COLUMNS|E?[GU]ID|ERRNO|FUNCNEST|HIST(CMD|SIZE)|KEYTIMEOUT|LINE(NO|S)|LISTMAX|MAILCHECK|OPTIND|PERIOD"
    r"|S?RANDOM|SAVEHIST|SECONDS|SHLVL|TRY_BLOCK_(ERROR|INTERRUPT)|ZLE_RPROMPT_INDENT"
)
_EXPANDED_NAME = re.compile(r"(BASH_)?ENV|MAILPATH|R?(PROMPT|PS)[0-9]?")
_COMMAND_NAME = re.compile(r"PROMPT_COMMAND|BASH_(ALIASES|CMDS)|(chpwd|periodic|precmd|preexec|zsh\w+)_functions")
# Any expansion but that of a plain variable. A prompt decodes its backslash escapes first.
_SUBSTITUTION = re.compile(r"\$(?![A-Za-z0-9_ ]|\{[A-Za-z0-9_]+\}|\Z)|`|\\[0-7]")

# Podman keeps quotes, so they are used only where needed. In an assignment, a shell expands no wildcards, and a tilde
# only at the start or after a separator. After "export", it does expand braces. Node.js ends a value at any #.
_NEEDS_QUOTES = re.compile(r"""[\s\x00-\x1f\x7f-\x9f\ufeff"#$&'();<>\\`{|}]|(^|[:=])~""")
_RAW_LINE = re.compile(r"^[ \t]*([^#\s].*?)\r?$", re.MULTILINE)
_UNSAFE_IN_SINGLE_QUOTES = re.compile(r"['\\\x00-\x1f\x7f-\x9f]")
# A backtick means nothing to Compose, but would run a command if someone loaded the file into a shell.
_UNSAFE_IN_DOUBLE_QUOTES = re.compile(r'["$`\\\x00-\x1f\x7f-\x9f]')
_ESCAPE_BY_CHARACTER = {"\n": r"\n", "\r": r"\r", "\t": r"\t", '"': r"\"", "$": r"\$", "\\": r"\\"}


class DotenvError(ValueError):
    """A file cannot be read or written. The message has one line for each problem, and never contains a value."""


class UnresolvedError(DotenvError):
    """The only problem is that values refer to variables from outside the file, or use a form such as ``${A:-b}``."""


class _Assignment(NamedTuple):
    """``start`` is the position of the name, and ``end`` that of the end of the value."""

    name: str
    value: str | None
    start: int
    end: int
    has_reference: bool = False


def without_quoted_values(text: str) -> str:
    """Remove each ``NAME="value"``, so that a file within a value does not decide the format of the whole text."""
    return _QUOTED_ASSIGNMENT.sub("", text)


def parse(
    text: str, warn: Callable[[str], None] = lambda warning: None, *, skip_unresolved: bool = False
) -> dict[str, str]:
    """Return the variables in a ``.env`` file. Raises DotenvError with the number of each ambiguous line.

    ``warn`` is called once if some values include text that other tools read as a comment, and once with the names
    that ``skip_unresolved`` has omitted instead of raising UnresolvedError.
    """
    parser = _Parser(_normalized(text), skip_unresolved)
    variables = parser.parse()
    if parser.skipped_names:
        warn(
            f"These variables were not imported, because of an unresolved $: {', '.join(parser.skipped_names)}. Keep "
            "their lines in the file. If a $ is part of a value, put the value in single quotes, and import it again."
        )
    if expanded := [each.name for each in parser.assignments if each.has_reference and each.value is not None]:
        warn(f"References with $ are stored as values. If you change their source, also change {', '.join(expanded)}.")
    if parser.names_with_comment:
        warn(
            f"As in Docker Compose, # and the text after it are part of the value of "
            f"{', '.join(parser.names_with_comment)}. A shell reads a comment there. If it is a comment, move it to a "
            "line of its own and import the file again."
        )
    return variables


def templates(text: str) -> list[tuple[str, str]]:
    """Return each name whose value Compose expands, with that value as written. A line with an error is skipped."""
    return _Parser(_normalized(text), skip_unresolved=True).parse_templates()


def unresolved(text: str) -> dict[str, str]:
    """Return the assignments that ``skip_unresolved`` omits, as written and by name. Raises DotenvError."""
    text = _normalized(text)
    assignments = _Parser(text, skip_unresolved=True).parse_assignments()
    return {each.name: text[each.start : each.end] for each in assignments if each.value is None}


def render(variables: Mapping[str, str], warn: Callable[[str], None] = lambda warning: None) -> str:
    """Return a ``.env`` file with one line for each variable. Raises DotenvError for an invalid or unsafe name.

    ``warn`` is called once if a shell would evaluate some variables, but they could run only a command from elsewhere.
    """
    _check_names(variables)
    evaluated = [name for name, value in variables.items() if _is_evaluated(name, value)]
    unsafe = [name for name, value in variables.items() if _runs_command(name, value)]
    # Shells have several names for some variables, so an evaluation is assumed to reach every line of the file.
    if not unsafe and any(_expands_in_index(f"{name}={value}") for name, value in variables.items()):
        unsafe = evaluated
    if unsafe:
        raise DotenvError(f"a shell that loads the file could run a command, so rename {', '.join(map(repr, unsafe))}")
    if evaluated:
        warn(
            f"Shells evaluate {', '.join(evaluated)}, so do not load this file into one together with untrusted files."
        )
    return "".join(f"{name}={_quote(value)}\n" for name, value in variables.items())


def parse_raw(text: str) -> dict[str, str]:
    """Read a file as ``docker run`` and Podman do: a value is all of the line after ``=``. Raises DotenvError."""
    return {each.name: each.value or "" for each in _raw_assignments(text.removeprefix("\ufeff"))}


def render_raw(variables: Mapping[str, str]) -> str:
    """Return a file for `parse_raw`, which a shell must never load. Raises DotenvError."""
    _check_names(variables)
    if broken := [name for name, value in variables.items() if re.search("[\n\r\0]", value)]:
        raise DotenvError(f"the raw form cannot hold the line break or null byte in {', '.join(broken)}")
    return "".join(f"{name}={value}\n" for name, value in variables.items())


def update(text: str, variables: Mapping[str, str], *, raw: bool = False) -> str:
    """Return ``text`` with exactly these variables. Its comments, its order and its unchanged lines are kept.

    So are a reference that yields the wanted value, and the `unresolved` lines of other variables. A text that cannot
    be parsed is replaced as a whole. Raises DotenvError as `render` and `render_raw` do.
    """
    write = render_raw if raw else _render_portably
    fresh, text = write(variables), _normalized(text)
    try:
        unmanaged = {} if raw else {name: line for name, line in unresolved(text).items() if name not in variables}
        fresh += "".join(f"{line}\n" for line in unmanaged.values())
        assignments = _raw_assignments(text) if raw else _Parser(text, True, variables).parse_assignments()
        parts, position = [], 0
        for name, value, start, end, _ in assignments:
            if name in unmanaged:
                continue
            line_end = text.find("\n", end) + 1 or len(text)
            if name not in variables:
                parts.append(text[position : text.rfind("\n", 0, start) + 1])
                position = line_end
            elif value != variables[name]:
                write_line = render if _keeps_one_line(text[start:end], value or "", variables[name]) else write
                line, rest = write_line({name: variables[name]})[:-1], text[end:line_end]
                if "#" in rest:  # Compose sees a comment only after a value and a space.
                    line += ("" if variables[name] else "''") + ("" if rest.lstrip(" ") != rest else " ")
                parts.append(text[position:start] + line)
                position = end
        kept, names = "".join(parts) + text[position:], {each.name for each in assignments}
        added = write({name: value for name, value in variables.items() if name not in names})
        updated = kept + ("\n" if kept and not kept.endswith("\n") else "") + added
        result = parse_raw(updated) if raw else parse(updated, skip_unresolved=True)
        managed = {name: value for name, value in result.items() if name not in unmanaged}
        return updated if managed == variables else fresh
    except DotenvError:
        return fresh


def contradicted_references(text: str, variables: Mapping[str, str]) -> dict[str, str | None]:
    """Return the names whose references `update` would replace, each with the other value that they yield.

    Raises DotenvError.
    """
    references = [
        each for each in _Parser(_normalized(text), True, variables).parse_assignments() if each.has_reference
    ]
    return {each.name: each.value for each in references if each.value != variables.get(each.name)}


def escaped_names(variables: Mapping[str, str], text: str = "") -> list[str]:
    """Return the names whose values need, or have in ``text``, an escape that systemd and shells do not decode."""
    return [
        name
        for name, value in variables.items()
        if _quote_portably(value) is None or ("\n" in value and f"{name}={_quote(value)}" in text)
    ]


def compose_only_names(variables: Mapping[str, str]) -> list[str]:
    """Return those of the `escaped_names` that need an octal escape, which dotenv libraries do not decode either."""
    return [name for name in escaped_names(variables) if _needs_octal_escape(variables[name])]


def quoted_names(variables: Mapping[str, str]) -> list[str]:
    return [name for name, value in variables.items() if _quote(value) != value]


def _keeps_one_line(assignment: str, old: str, new: str) -> bool:
    """A file that escapes line breaks without need may have a reader that cannot join lines, such as make or Podman."""
    is_chosen = "\n" in old and "\n" not in assignment and _quote_portably(old) is not None
    return is_chosen and "\n" in new and not _needs_octal_escape(new)


def _needs_octal_escape(value: str) -> bool:
    return not _ESCAPE_BY_CHARACTER.keys() >= set(_UNSAFE_IN_DOUBLE_QUOTES.findall(value))


def _normalized(text: str) -> str:
    text = text.removeprefix("\ufeff")
    has_cr_endings = "\n" not in text.strip() and "\r" in without_quoted_values(text.strip())
    return text.replace("\r", "\n") if has_cr_endings else text


def _render_portably(variables: Mapping[str, str]) -> str:
    render(variables)  # rejects what is unsafe
    return "".join(f"{name}={_quote_portably(value) or _quote(value)}\n" for name, value in variables.items())


def _quote_portably(value: str) -> str | None:
    """Return a form that Compose, systemd and shells all read as this value, if there is one. It may span lines."""
    if not _NEEDS_QUOTES.search(value):
        return value
    # A reader that ignores quotes, such as Podman, must not find another variable in a later line. Base64 may end in =.
    if "\r" in value or "\0" in value or re.search("=[^=\n]", value.partition("\n")[2]):
        return None
    if "`" in value:  # In double quotes, a shell needs a backslash before it, which Compose would keep.
        return None if "'" in value or value.endswith("\\") else f"'{value}'"
    if any(character in value for character in "'\\\n"):  # PHP's dotenv rejects a line break in single quotes.
        return '"' + re.sub(r'["$\\]', r"\\\g<0>", value) + '"'
    return f"'{value}'"


def _raw_assignments(text: str) -> list[_Assignment]:
    assignments = []
    for line in _RAW_LINE.finditer(text):
        name, sign, value = line[1].partition("=")
        if not sign or not _NAME.fullmatch(name) or "\r" in value:
            line_number = text.count("\n", 0, line.start()) + 1
            raise DotenvError(f"line {line_number}: expected NAME=value.")
        assignments.append(_Assignment(name, value, *line.span(1)))
    return assignments


def _check_names(variables: Mapping[str, str]) -> None:
    if invalid := [name for name in variables if not _NAME.fullmatch(name)]:
        raise DotenvError(
            f"variable names can contain only letters, digits and _ . - [ ], so rename {', '.join(map(repr, invalid))}"
        )


def _runs_command(name: str, value: str) -> bool:
    """Return whether this variable could make a shell run a command, whatever the other variables contain."""
    shell_name = name.partition("[")[0]
    if _COMMAND_NAME.fullmatch(shell_name) or (_EVALUATED_INDEX.match(name) and not _BALANCED_BRACKETS.fullmatch(name)):
        return True
    return bool(_EXPANDED_NAME.fullmatch(shell_name) and _SUBSTITUTION.search(value))


def _is_evaluated(name: str, value: str) -> bool:
    """Return whether this variable could make a shell evaluate other variables as arithmetic."""
    shell_name = name.partition("[")[0]
    if _EVALUATED_INDEX.match(name):
        return True
    if _ARITHMETIC_NAME.fullmatch(shell_name):
        return re.fullmatch("[0-9]*", value) is None
    return bool(_EXPANDED_NAME.fullmatch(shell_name)) and "$" in value and "[" in value  # zsh's $a[INDEX]


def _expands_in_index(line: str) -> bool:
    index = line.partition("[")[2].rpartition("]")[0]
    return "$" in index or "`" in index


def _quote(value: str) -> str:
    """Quote a value in the simplest way that preserves it."""
    if not _NEEDS_QUOTES.search(value):
        return value
    if not _UNSAFE_IN_SINGLE_QUOTES.search(value):
        return f"'{value}'"
    escaped = _UNSAFE_IN_DOUBLE_QUOTES.sub(
        lambda match: _ESCAPE_BY_CHARACTER.get(match[0]) or f"\\0{ord(match[0]):03o}", value
    )
    return f'"{escaped}"'


def _unescape(match: re.Match[str]) -> str:
    """Return the text for an escape sequence in double quotes. Raises DotenvError for an incomplete octal one."""
    if not match[1].startswith("0"):
        return _CHARACTER_BY_ESCAPE[match[1]]
    if not re.fullmatch("0[0-3][0-7][0-7]", match[1]):
        raise DotenvError(r"\0 must be followed by three octal digits. For a backslash, write \\.")
    return chr(int(match[1], 8))


class _Parser:
    """With ``new_values``, references expand to those instead of the file's own values."""

    def __init__(self, text: str, skip_unresolved: bool, new_values: Mapping[str, str] | None = None) -> None:
        self._skip_unresolved, self._new_values = skip_unresolved, new_values
        self._text, self._position = text, 0
        self._variables: dict[str, str | None] = {}  # None for a skipped variable
        self._expanded_characters = 0
        self._value_end, self._has_reference = 0, False  # of the current assignment
        self.names_with_comment: list[str] = []
        self.assignments: list[_Assignment] = []
        self.templates: list[tuple[str, str]] = []

    @property
    def skipped_names(self) -> list[str]:
        return [name for name, value in self._variables.items() if value is None]

    def parse(self) -> dict[str, str]:
        """Read all assignments. After a problem, continue on the next line so that all problems are reported."""
        problems: list[str] = []
        only_unresolved = True
        while self._position < len(self._text) and len(problems) < _MAX_PROBLEMS:
            start = self._position
            if skipped := _BLANK_OR_COMMENT.match(self._text, start):
                self._position = skipped.end()
                continue
            try:
                self._read_assignment()
            except DotenvError as error:
                line_number = self._text.count("\n", 0, start) + 1
                problems.append(f"line {line_number}: {error}")
                only_unresolved &= isinstance(error, UnresolvedError)
        if problems:
            raise (UnresolvedError if only_unresolved else DotenvError)("\n".join(problems))
        return {name: value for name, value in self._variables.items() if value is not None}

    def parse_assignments(self) -> list[_Assignment]:
        self.parse()
        return self.assignments

    def parse_templates(self) -> list[tuple[str, str]]:
        while self._position < len(self._text):
            if skipped := _BLANK_OR_COMMENT.match(self._text, self._position):
                self._position = skipped.end()
                continue
            with suppress(DotenvError):
                self._read_assignment(_COMPOSE_ASSIGNMENT)
        return self.templates

    def _read_rest_of_line(self) -> str:
        start, end = self._position, self._text.find("\n", self._position)
        self._position = len(self._text) if end < 0 else end
        return self._text[start : self._position]

    def _read_assignment(self, syntax: re.Pattern[str] = _ASSIGNMENT) -> None:
        """Read one assignment up to the end of its last line, and store the variable. Raises DotenvError."""
        assignment = syntax.match(self._text, self._position)
        if assignment is None:
            self._read_rest_of_line()
            raise DotenvError("expected NAME=value. A value with several lines must be in quotes.")
        name, space = assignment.groups()
        self._position, self._has_reference = assignment.end(), False
        quote = self._text[self._position : self._position + 1]
        try:
            value = (
                self._read_quoted(quote) if quote in _QUOTED else self._read_unquoted(name, follows_space=bool(space))
            )
        except UnresolvedError:
            if not self._skip_unresolved:
                raise
            value = None
        if quote != "'":
            self.templates.append((name, self._text[assignment.end() : self._value_end]))
        if self._variables.setdefault(name, value) != value:
            raise DotenvError(f"{name} already has a different value. Remove one of the two lines.")
        self.assignments.append(_Assignment(name, value, assignment.start(1), self._value_end, self._has_reference))

    def _read_unquoted(self, name: str, *, follows_space: bool) -> str:
        start = self._position
        value = self._read_rest_of_line().partition(" #")[0].rstrip(_SPACE)
        self._value_end = start + len(value)
        # Compose starts a comment only at a space and a # that follow some text. In "A= # note" and after a tab, it
        # keeps the # as part of the value, although a shell and most people see a comment.
        if (follows_space and value.startswith("#")) or "\t#" in value:
            self.names_with_comment.append(name)
        if "\r" in value:
            raise DotenvError("the line contains a carriage return. Save the file with LF or CRLF line endings.")
        return _REFERENCE.sub(self._expand, value)

    def _read_quoted(self, quote: str) -> str:
        quoted = _QUOTED[quote].match(self._text, self._position)
        if quoted is None:
            self._position = len(self._text)
            raise DotenvError("the closing quote is missing. A backslash before a quote escapes that quote.")
        self._position = self._value_end = quoted.end()
        if self._read_rest_of_line().lstrip(_SPACE)[:1] not in ("", "#"):
            raise DotenvError("text follows the closing quote. Write a quote inside the value with a backslash.")
        if quote == "'":
            return quoted[1].replace("\\'", "'")
        return _REFERENCE.sub(self._expand, _ESCAPE.sub(_unescape, quoted[1]))

    def _expand(self, reference: re.Match[str]) -> str:
        """Return the text for ``$$``, or for a reference to an earlier variable. Raises DotenvError for any other."""
        if reference[0] == "$$":
            return "$"
        name = reference[1] or reference[2] or ""
        value = (self._variables if self._new_values is None else self._new_values).get(name)
        if value is None or name not in self._variables:
            raise UnresolvedError(
                "$ can only refer to an earlier variable in the file, as $NAME or ${NAME}. Compose replaces an unset "
                "one with nothing, so check which value the service gets. For a literal $, put the value in single "
                "quotes."
            )
        self._has_reference = True
        self._expanded_characters += len(value)
        if self._expanded_characters > _MAX_EXPANDED_CHARACTERS:
            raise DotenvError("the references to other variables expand to too much text.")
        return value
