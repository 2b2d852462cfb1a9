"""Username templates, such as ``{{.RoleName | truncate 8}}-{{random 20}}``, and the templates in LDIF values.

They are limited to a subset of Go's template language: strings, numbers, the caller's fields, the functions below,
pipes, parentheses and ``if``. There are no loops, variables or template calls, so each node is evaluated exactly once,
and the limit on a template's length also limits the work. A template has no access to any other data.
"""

import base64
import hashlib
import re
import secrets
import string
import uuid
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from ..common.errors import InvalidRequest
from ..common.formats.go_dates import format_go_time
from ..common.formats.gotemplate import SyntaxProblem, TemplateSyntaxError, nodes, parse
from ..framework.formats.base64text import strip_file_text
from ..framework.formats.old_template_syntax import translate

_MAX_TEMPLATE_LENGTH = 4096
_MAX_FUNCTION_RESULT_LENGTH = 4096
_MAX_NAME_LENGTH = 1024
_MAX_NESTING_DEPTH = 16
_SUPPORTED_LITERAL = re.compile(r'"(?:[^"\\]|\\["\\])*"|`[^`]*`|\d{1,4}')
_RANDOM_ALPHABET = string.ascii_letters + string.digits
_SYNTAX_MESSAGES = {
    SyntaxProblem.BLOCKS_TOO_DEEP: "too many nested ifs",
    SyntaxProblem.INVALID_TOKEN: "cannot read {excerpt!r}",
    SyntaxProblem.MISSING_COMMAND: "a function is missing",
    SyntaxProblem.MISSING_COMMAND_AFTER_PIPE: "a function is missing",
    SyntaxProblem.MISSING_END: "an if has no end",
    SyntaxProblem.PARENTHESES_TOO_DEEP: "too many parentheses",
    SyntaxProblem.UNCLOSED_ACTION: "every {{{{ needs a closing }}}}",
    SyntaxProblem.UNCLOSED_PARENTHESIS: "a ) is missing",
    SyntaxProblem.UNEXPECTED_TOKEN: "unexpected {excerpt!r}",
}

type _Value = str | int | bool


def render(template: str, fields: Mapping[str, str], now: float) -> str:
    """Render a username from ``fields`` such as ``DisplayName``, and check that it is one printable line.

    ``now`` is in seconds since the epoch. Raises InvalidRequest.
    """
    try:
        name = render_text(strip_file_text(template), fields, now).strip()  # long templates span several lines
    except InvalidRequest as error:
        raise InvalidRequest(f"unable to initialize username template: {error}") from None
    if "{{" in name or not name or len(name) > _MAX_NAME_LENGTH or not name.isprintable():
        raise InvalidRequest(
            "unable to initialize username template: the result must be one line of at most "
            f"{_MAX_NAME_LENGTH} characters, and every {{{{ needs a closing }}}}"
        )
    return name


def render_text(template: str, fields: Mapping[str, str], now: float) -> str:
    """Render a template to arbitrary text. Raises InvalidRequest.

    Bytes that are not UTF-8, as in the result of ``utf16le``, are surrogate escapes.
    """
    if len(template) > _MAX_TEMPLATE_LENGTH:
        raise InvalidRequest(f"it has more than {_MAX_TEMPLATE_LENGTH} characters")
    try:
        tree = parse(translate(template), max_depth=_MAX_NESTING_DEPTH)
    except TemplateSyntaxError as error:
        if error.problem is SyntaxProblem.MISSING_END and error.excerpt != "if":
            raise _undefined_function(error.excerpt) from None
        raise InvalidRequest(_SYNTAX_MESSAGES[error.problem].format(excerpt=error.excerpt)) from None
    if tree.definitions:
        raise _undefined_function("define")
    return _Evaluator(fields, _functions(now)).render(tree.nodes)


def reject_old_syntax(setting: str, template: str, stored: str = "") -> None:
    """Raise InvalidRequest if Go reads ``template`` differently than ``render`` does, unless it is already ``stored``.

    Call this for every write of a template, after a sample has been rendered.
    """
    if template != stored and (corrected := translate(template)) != template:
        raise InvalidRequest(f"{setting}: Vault reads this template differently than Caveau did: write {corrected}")


def shorten_name(name: str, max_bytes: int) -> str:
    """Shorten ``name`` to ``max_bytes``, unless that is 0.

    A shortened name ends with a hash of the whole name, because the part that was cut off may be the random one.
    """
    if not max_bytes or len(name.encode()) <= max_bytes:
        return name
    suffix = ("-" + hashlib.sha256(name.encode()).hexdigest()[:16])[-max_bytes:]
    return name.encode()[: max_bytes - len(suffix)].decode(errors="ignore") + suffix


class _Function(NamedTuple):
    """A template function. If ``parameter_types`` is None, the function checks its own arguments."""

    parameter_types: tuple[type, ...] | None
    call: Callable[..., _Value]


class _Evaluator:
    """Evaluates the supported subset of a syntax tree, and raises InvalidRequest for anything else."""

    def __init__(self, fields: Mapping[str, str], functions: Mapping[str, _Function]) -> None:
        self._fields, self._functions = fields, functions

    def render(self, body: nodes.Nodes) -> str:
        return "".join(map(self._render_node, body))

    def _render_node(self, node: nodes.Node) -> str:
        """Return the output of a text, action or ``if`` node of the template. Raises InvalidRequest for any other
        node.
        """
        match node:
            case nodes.Text():
                return node.text
            case nodes.Action():
                return str(self._evaluate_pipeline(node.pipeline))
            case nodes.Branch(keyword="if"):
                # Engines validate a template by rendering it once when it is written. Rendering both branches reports
                # a mistake then, and not when some later request takes the other branch.
                condition = self._evaluate_pipeline(node.pipeline)
                if_true, if_false = self.render(node.body), self.render(node.else_body)
                return if_true if condition else if_false
            case nodes.TemplateCall():
                raise _undefined_function("template")
            case _:
                raise _undefined_function(node.keyword)

    def _evaluate_pipeline(self, pipeline: nodes.Pipeline) -> _Value:
        """Evaluate a template pipeline such as ``.RoleName | truncate 8``, passing each result as the last argument of
        the next function, and return the final value.
        """
        if pipeline.variables:
            raise InvalidRequest(f"template variables such as {pipeline.variables[0][:32]!r} are not supported")
        piped: list[_Value] = []
        for first, *rest in pipeline.commands:
            if isinstance(first, nodes.Function):
                piped = [self._call(first.name, [*map(self._evaluate_operand, rest), *piped])]
                continue
            values = [self._evaluate_operand(operand) for operand in (first, *rest)]
            if rest or piped:
                raise InvalidRequest("cannot pass an argument to a value that is not a function")
            piped = values
        return piped[0]

    def _evaluate_operand(self, operand: nodes.Expression) -> _Value:
        """Return the value of a literal, a field, a function without arguments or a nested pipeline. Raises
        InvalidRequest for unknown fields and unsupported operands.
        """
        match operand:
            case nodes.Literal(value=str() | int() as value) if _SUPPORTED_LITERAL.fullmatch(operand.source):
                return value
            case nodes.FieldChain(target=nodes.Dot(), names=(name,)):
                if name not in self._fields:
                    known_fields = ", ".join(f".{field}" for field in self._fields)
                    raise InvalidRequest(f"unknown field .{name}; use one of: {known_fields}")
                return self._fields[name]
            case nodes.Function():
                return self._call(operand.name, [])
            case nodes.Pipeline():
                return self._evaluate_pipeline(operand)
            case nodes.Literal(source=source) | nodes.Variable(name=source):
                raise InvalidRequest(f"unsupported literal or variable {source[:32]!r}")
            case _:
                raise InvalidRequest("unsupported expression: use a single field, such as .RoleName")

    def _call(self, name: str, arguments: list[_Value]) -> _Value:
        """Call a template function.

        Raises InvalidRequest if it is unknown, the argument types are wrong, or the result is too long.
        """
        if name not in self._functions:
            raise _undefined_function(name)
        parameter_types, call = self._functions[name]
        if parameter_types is not None and tuple(map(type, arguments)) != parameter_types:
            expected = ", ".join("a number" if kind is int else "a text" for kind in parameter_types) or "nothing"
            raise InvalidRequest(f"{name} takes {expected}")
        result = call(*arguments)
        if isinstance(result, str) and len(result) > _MAX_FUNCTION_RESULT_LENGTH:
            raise InvalidRequest(f"the result of {name} is longer than {_MAX_FUNCTION_RESULT_LENGTH} characters")
        return result


def _undefined_function(name: str) -> InvalidRequest:
    return InvalidRequest(f"function {name!r} not defined")


def _functions(now: float) -> dict[str, _Function]:
    """Return the template functions by name. Those that read the clock use ``now``."""
    return {
        "eq": _Function((str, str), str.__eq__),
        "ne": _Function((str, str), str.__ne__),
        "random": _Function((int,), _random),
        "truncate": _Function((int, str), lambda length, text: text[:length]),
        "truncate_sha256": _Function((int, str), _truncate_sha256),
        "uppercase": _Function((str,), str.upper),
        "lowercase": _Function((str,), str.lower),
        "replace": _Function((str, str, str), lambda old, new, text: text.replace(old, new)),
        "sha256": _Function((str,), lambda text: hashlib.sha256(text.encode()).hexdigest()),
        "base64": _Function((str,), lambda text: base64.b64encode(text.encode(errors="surrogateescape")).decode()),
        "utf16le": _Function((str,), lambda text: text.encode("utf-16-le").decode(errors="surrogateescape")),
        "unix_time": _Function((), lambda: str(int(now))),
        "unix_time_millis": _Function((), lambda: str(int(now * 1000))),
        "timestamp": _Function((str,), lambda layout: format_go_time(layout, now)),
        "uuid": _Function((), lambda: str(uuid.uuid4())),
        "printf": _Function(None, _printf),
    }


def _random(length: int) -> str:
    return "".join(secrets.choice(_RANDOM_ALPHABET) for _ in range(min(length, _MAX_NAME_LENGTH)))


def _truncate_sha256(length: int, text: str) -> str:
    """Truncate ``text`` if it is longer than ``length``, and end it with 8 characters of its hash."""
    if length <= 8:
        raise InvalidRequest("truncate_sha256 needs a length of more than 8")
    return text if len(text) <= length else text[: length - 8] + hashlib.sha256(text.encode()).hexdigest()[:8]


def _printf(format_string: Any = None, *values: _Value) -> str:
    """Format ``values`` with the verbs ``%s``, ``%d``, ``%v`` and ``%q``. Widths and flags are not supported."""
    if not isinstance(format_string, str):
        raise InvalidRequest("printf requires a format string and its arguments")
    remaining = list(reversed(values))

    def format_verb(verb: re.Match[str]) -> str:
        if verb[0] == "%%":
            return "%"
        if verb[1] not in ("s", "d", "v", "q") or not remaining:
            raise InvalidRequest("printf supports %s, %d, %v and %q, each with its value")
        value = str(remaining.pop())
        # %q adds no escapes, unlike Go's. It quotes passwords for Active Directory, which would keep the backslashes.
        return f'"{value}"' if verb[1] == "q" else value

    text = re.sub(r"%(.|$)", format_verb, format_string, flags=re.DOTALL)
    if remaining:
        raise InvalidRequest("printf has more arguments than its format string uses")
    return text
