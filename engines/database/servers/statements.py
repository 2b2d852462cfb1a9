"""Fills names and passwords into the SQL statements that operators have written.

The value for a placeholder such as ``{{name}}`` is quoted correctly, whether the operator has written quotes around the
placeholder or not. Inside a longer string or the body of a function, no quoting is right in all cases. There, only
values without special characters are accepted.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....framework.formats.base64text import decode_text, strip_file_text
from ....framework.formats.jsontext import loads
from . import NO_CREDENTIAL, Credential

_COMMON = r"""/\*.*?\*/ | '(?:[^']|'')*' | "(?:[^"]|"")*" | \{\{\s*\w+\s*\}\}"""


@record_class(frozen=True, slots=True)
class Dialect:
    """The quoting rules of a database.

    ``pieces`` matches everything that is not plain SQL: comments, strings, quoted names and placeholders.
    ``name_quote`` is the quote character for usernames. If ``backslash`` is set, quotes inside a string are escaped
    with a backslash instead of being doubled. ``prefix`` precedes Unicode string literals, like ``N`` in T-SQL.
    """

    pieces: re.Pattern[str]
    name_quote: str
    backslash: bool = False
    prefix: str = ""


POSTGRESQL = Dialect(
    re.compile(
        rf"""
        --[^\n]*
      | (?<![\w$])\$(?P<tag>[A-Za-z_]\w*)?\$.*?\$(?(tag)(?P=tag))\$
      | (?<!\w)[eE]'(?:[^'\\]|''|\\.)*'
      | {_COMMON}""",
        re.VERBOSE | re.DOTALL,
    ),
    name_quote='"',
)
MYSQL = Dialect(
    re.compile(rf"--(?=\s)[^\n]* | \#[^\n]* | `(?:[^`]|``)*` | {_COMMON}", re.VERBOSE | re.DOTALL),
    name_quote="'",
)
"""For sessions with the mode NO_BACKSLASH_ESCAPES."""
INFLUXQL = Dialect(
    re.compile(
        r"""--[^\n]* | /\*.*?\*/ | '(?:[^'\\]|\\.)*' | "(?:[^"\\]|\\.)*" | \{\{\s*\w+\s*\}\}""",
        re.VERBOSE | re.DOTALL,
    ),
    name_quote='"',
    backslash=True,
)
CQL = Dialect(re.compile(rf"(?:--|//)[^\n]* | \$\$.*?\$\$ | {_COMMON}", re.VERBOSE | re.DOTALL), name_quote="'")
TSQL = Dialect(
    re.compile(rf"--[^\n]* | (?<!\w)[nN]'(?:[^']|'')*' | \[(?:[^\]]|\]\])*\] | {_COMMON}", re.VERBOSE | re.DOTALL),
    name_quote="[",
    prefix="N",
)
_PLACEHOLDER = re.compile(r"\{\{\s*(\w+)\s*\}\}")
_STANDALONE_PLACEHOLDER = re.compile(r"""[nN]?(['"`[]?)\{\{\s*(\w+)\s*\}\}['"`\]]?""")
_SAFE_VALUE = re.compile(r"[\w.@:+/=-]*|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\+0000", re.ASCII)
_STRING = re.compile(r"(?:(?P<start>[nN]?')|(?P<tag>\$\w*\$))(?P<body>.*)(?:'|(?P=tag))", re.DOTALL)
_SPECIAL_IN_STRINGS = re.compile(r"\\|\$\w*\$|[^\S ]")
"""Matches characters that could terminate an enclosing string, or that are special in languages other than SQL."""
_COMMENT = re.compile(r"[^-]*--")
"""Matches a value that could comment out the rest of a statement if its placeholder is unquoted. Names such as
``v-root-billing--x``, for the role ``billing-rw``, cannot: their first hyphen already makes such a statement invalid.
"""
_NAME_PLACEHOLDERS = ("name", "username")
_MIN_REDACTED_LENGTH = 6  # A shorter prefix of a secret could be an ordinary word of the message.


def decode_statements(statements: Sequence[str]) -> list[str]:
    """Return statements as plain SQL. Each can also be a JSON list of statements, and either form can be in base64."""
    result: list[str] = []
    for statement in statements:
        text = strip_file_text(decode_text(strip_file_text(statement)))
        try:
            parsed = loads(text.encode()) if text.startswith("[") else None
        except ValueError:  # such as a name in brackets, in T-SQL
            parsed = None
        result += parsed if parsed and all(isinstance(item, str) for item in parsed) else [text]
    return result


def fill_placeholders(
    statement: str, values: Mapping[str, str], dialect: Dialect = POSTGRESQL, *, nested: bool = False
) -> str:
    """Replace the placeholders in ``statement`` with safely quoted ``values``. Unknown placeholders are kept.

    ``nested`` means that the statement is itself inside a string, such as a function body. Raises InvalidRequest if a
    value cannot be quoted safely where its placeholder is.
    """

    def replace_piece(piece: re.Match[str]) -> str:
        text = piece[0]
        # E or U& in front of the quote changes the meaning of a string
        before = statement[max(piece.start() - 1, 0) : piece.start()]
        standalone = _STANDALONE_PLACEHOLDER.fullmatch(text)
        if standalone and standalone[2] in values and not (standalone[1] and re.match(r"[\w&]", before)):
            value, quote = values[standalone[2]], standalone[1]
            if nested and (not quote or _SPECIAL_IN_STRINGS.search(value)):
                return _PLACEHOLDER.sub(replace_embedded, text)
            if not quote:
                quote = dialect.name_quote if standalone[2] in _NAME_PLACEHOLDERS else "'"
            return (dialect.prefix if quote == "'" else "") + sql_quote(value, quote, backslash=dialect.backslash)
        if not re.match(r"[\w&]", before) and (string := _STRING.fullmatch(text)) and not dialect.backslash:
            return _fill_string_literal(string, values, dialect)
        return _PLACEHOLDER.sub(replace_embedded, text)

    def replace_embedded(placeholder: re.Match[str]) -> str:
        value = values.get(placeholder[1])
        if value is None:
            return placeholder[0]
        if not _SAFE_VALUE.fullmatch(value) or _COMMENT.match(value):
            advice = f"put {placeholder[0]} on its own or in its own quotes, not inside a longer string"
            if nested and _SPECIAL_IN_STRINGS.search(value):  # no quotes can help
                advice = f"use {placeholder[0]} only outside of a function body, or choose another {placeholder[1]}"
            elif nested:
                advice = f"put {placeholder[0]} in its own quotes, which it needs inside a function body"
            raise InvalidRequest(f"the {placeholder[1]} contains special characters: in the statement, {advice}")
        return value

    return dialect.pieces.sub(replace_piece, statement)


def _fill_string_literal(string: re.Match[str], values: Mapping[str, str], dialect: Dialect) -> str:
    """Fill in the placeholders of a string, which may be a statement itself: ``EXECUTE 'DROP ROLE "{{name}}"'``."""
    tag, body = string["tag"], string["body"]
    if tag is None:
        return (
            string["start"]
            + fill_placeholders(body.replace("''", "'"), values, dialect, nested=True).replace("'", "''")
            + "'"
        )
    return tag + fill_placeholders(body, values, dialect, nested=True) + tag


def split_statements(statements: str, dialect: Dialect) -> list[str]:
    """Split SQL text at semicolons outside strings and comments, for databases that accept one statement at a time."""
    plain = dialect.pieces.sub(lambda piece: " " * len(piece[0]), statements)
    ends = [match.start() for match in re.finditer(";", plain)]
    parts = [statements[start:end] for start, end in zip([0, *(end + 1 for end in ends)], [*ends, None], strict=True)]
    return [part for part in parts if part.strip()]


def placeholder_values(
    username: str, credential: Credential = NO_CREDENTIAL, expiration: float = 0.0
) -> dict[str, str]:
    """Return the placeholder values for ``fill_placeholders``. ``expiration`` is in seconds since the epoch, or 0."""
    values = {"name": username, "username": username, **credential.placeholders}
    if expiration:
        values["expiration"] = datetime.fromtimestamp(expiration, UTC).strftime("%Y-%m-%d %H:%M:%S+0000")
    return values


def sql_quote(value: str, quote: str, *, backslash: bool = False) -> str:
    """Quote and escape ``value``, with ``"`` or ``[`` for a name and ``'`` for a string.

    Raises InvalidRequest if it contains a NUL byte.
    """
    if "\0" in value:
        raise InvalidRequest("a value for the database contains a zero byte")
    if backslash:
        escaped = value.replace("\\", "\\\\").replace(quote, f"\\{quote}").replace("\n", "\\n")
        return f"{quote}{escaped}{quote}"
    end = "]" if quote == "[" else quote
    return quote + value.replace(end, end * 2) + end


def redact_secret(text: str, secret: str) -> str:
    """Redact a secret from a database error message, which may quote it escaped or truncated."""
    for form in {secret, sql_quote(secret, "'")[1:-1], sql_quote(secret, "'", backslash=True)[1:-1]}:
        for length in range(len(form), min(len(form), _MIN_REDACTED_LENGTH) - 1, -1):
            if length and form[:length] in text:
                text = text.replace(form[:length], "...")
                break
    return text
