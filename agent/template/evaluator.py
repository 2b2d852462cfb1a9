"""Renders the syntax tree of a template."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from ...common.formats.gotemplate import TemplateError, nodes, parse
from .formatting import format_value
from .go_strings import normalize
from .values import Struct, is_true, sorted_keys, type_name

_SPECIAL_FORMS = ("and", "or", "executeTemplate")
"""Functions that the evaluator implements, because they short-circuit or need the named templates."""
_TYPES_BY_ANNOTATION: dict[str, tuple[type, ...]] = {
    "str": (str,), "int": (int,), "float": (float, int), "dict": (dict,), "list": (list,), "bool": (bool,),
}  # fmt: skip


class Template:
    """A parsed template. With ``strict``, a missing map key is an error instead of ``<no value>``."""

    def __init__(self, source: str, left_delimiter: str = "", right_delimiter: str = "", strict: bool = False) -> None:
        self._tree = parse(source, left_delimiter or "{{", right_delimiter or "}}")
        self._strict = strict

    def check(self, functions: Mapping[str, Callable[..., Any]], unsupported: Mapping[str, str]) -> None:
        """Raise TemplateError if the template names a function that is not in ``functions``.

        ``unsupported`` maps function names to the reason that the error message gives.
        """
        for name, line in self._tree.function_lines.items():
            if name not in functions and name not in _SPECIAL_FORMS:
                reason = f": {unsupported[name]}" if name in unsupported else " not defined"
                raise TemplateError(f'function "{name[:64]}"{reason}', line)

    def render(self, functions: Mapping[str, Callable[..., Any]], dot: Any = None) -> str:
        """Render the template. Raises TemplateError, and the I/O errors of functions that read secrets or files.

        Bytes that are not UTF-8 are surrogate escapes in the result.
        """
        evaluator = _Evaluator(self._tree.definitions, functions, self._strict)
        try:
            return evaluator.render(self._tree.nodes, dot)
        except RecursionError:
            raise TemplateError("templates are nested too deeply: check for infinite recursion") from None


class _Variables:
    """The variables in scope. A declaration shadows earlier ones until its block ends. Lookups take constant time."""

    def __init__(self, root: Any) -> None:
        self.values: dict[str, list[Any]] = {"$": [root]}  # for each name, the innermost declaration is last
        self._declared_names: list[str] = []

    def declare(self, name: str, value: Any) -> None:
        """Declare a variable in the current block, shadowing any earlier one of the same name."""
        self.values.setdefault(name, []).append(value)
        self._declared_names.append(name)

    def mark(self) -> int:
        """Return a position to pass to ``pop_to`` at the end of a block."""
        return len(self._declared_names)

    def pop_to(self, mark: int) -> None:
        """Remove the variables that were declared after ``mark``."""
        while len(self._declared_names) > mark:
            self.values[self._declared_names.pop()].pop()


class _Evaluator:
    """The state of rendering one template. Each call of a named template gets an evaluator of its own."""

    def __init__(
        self, definitions: Mapping[str, nodes.Nodes], functions: Mapping[str, Callable[..., Any]], strict: bool
    ) -> None:
        self._definitions, self._functions, self._strict = definitions, functions, strict
        self._output: list[str] = []
        self._variables = _Variables(None)
        self._line = 0

    def render(self, body: nodes.Nodes, dot: Any) -> str:
        """Render ``body`` with ``dot`` as the value of both ``.`` and ``$``."""
        self._variables = _Variables(dot)
        self._render_nodes(body, dot)
        return normalize("".join(self._output))

    def _error(self, message: str) -> TemplateError:
        return TemplateError(message, self._line)

    # Statements. They return "break" or "continue" if they reached one that a surrounding range must handle.

    def _render_nodes(self, body: nodes.Nodes, dot: Any) -> str:
        """Render the nodes to the output, with ``dot`` as the value of ``.``. Return ``"break"`` or ``"continue"`` if
        that action interrupted them, and otherwise an empty string.
        """
        for node in body:
            match node:
                case nodes.Text():
                    self._output.append(node.text)
                case nodes.Action():
                    value = self._evaluate_pipeline(node.pipeline, dot)
                    if not node.pipeline.variables:
                        self._output.append("<no value>" if value is None else format_value(value))
                case nodes.Branch():
                    mark = self._variables.mark()
                    render_branch = self._render_range if node.keyword == "range" else self._render_conditional
                    loop_control = render_branch(node, dot)
                    self._variables.pop_to(mark)
                    if loop_control:
                        return loop_control
                case nodes.TemplateCall():
                    self._line = node.line
                    argument = self._evaluate_pipeline(node.pipeline, dot) if node.pipeline else None
                    self._output.append(self._render_definition(node.name, argument))
                case nodes.LoopControl():
                    return node.keyword
        return ""

    def _render_conditional(self, branch: nodes.Branch, dot: Any) -> str:
        """Render the body of an ``if`` or ``with`` if its condition is true, and otherwise its ``else`` branch. Return
        the ``break`` or ``continue`` keyword that interrupted it, or an empty string.
        """
        value = self._evaluate_pipeline(branch.pipeline, dot)
        if is_true(value):
            return self._render_nodes(branch.body, value if branch.keyword == "with" else dot)
        return self._render_nodes(branch.else_body, dot)

    def _render_range(self, branch: nodes.Branch, dot: Any) -> str:
        """Render the body for each element, or the ``else`` part if there are none."""
        pipeline = branch.pipeline
        is_empty, mark = True, self._variables.mark()
        for key, element in self._iterate(self._evaluate_commands(pipeline, dot)):
            is_empty = False
            self._bind(pipeline, (element,) if len(pipeline.variables) == 1 else (key, element))
            loop_control = self._render_nodes(branch.body, element)
            self._variables.pop_to(mark)
            if loop_control == "break":
                break
        return self._render_nodes(branch.else_body, dot) if is_empty else ""

    def _iterate(self, value: Any) -> Iterable[tuple[Any, Any]]:
        """Return the keys and elements for ``range``. A map is copied first, because the body may modify it."""
        if isinstance(value, dict):
            return [(key, value[key]) for key in sorted_keys(value)]
        if isinstance(value, list | range):
            return enumerate(value)
        if type(value) is int:
            return enumerate(range(value))
        if value is None:
            return ()
        raise self._error(f"range cannot iterate over a {type_name(value)}")

    def _render_definition(self, name: str, dot: Any) -> str:
        """Render a named template, which cannot see the caller's variables."""
        if name not in self._definitions:
            raise self._error(f'template "{name[:64]}" not defined')
        return _Evaluator(self._definitions, self._functions, self._strict).render(self._definitions[name], dot)

    # Expressions

    def _evaluate_pipeline(self, pipeline: nodes.Pipeline, dot: Any) -> Any:
        """Return the value of a pipeline, and store it in the pipeline's variables."""
        value = self._evaluate_commands(pipeline, dot)
        self._bind(pipeline, (value, value))
        return value

    def _bind(self, pipeline: nodes.Pipeline, values: tuple[Any, ...]) -> None:
        """Declare or assign the variables of a pipeline, of which there are at most two."""
        for name, value in zip(pipeline.variables, values, strict=False):
            if pipeline.is_assignment:
                self._declarations(name)[-1] = value
            else:
                self._variables.declare(name, value)

    def _declarations(self, name: str) -> list[Any]:
        """Return the values of a variable's declarations, with the innermost last."""
        if values := self._variables.values.get(name):
            return values
        raise self._error(f"undefined variable {name[:64]}")

    def _evaluate_commands(self, pipeline: nodes.Pipeline, dot: Any) -> Any:
        """Evaluate the commands of a pipeline in order, piping each result into the next, and return the last result.
        The pipeline's variables are not assigned.
        """
        self._line = pipeline.line
        piped: list[Any] = []
        for command in pipeline.commands:
            piped = [self._evaluate_command(command, dot, piped)]
        return piped[0]

    def _evaluate_command(self, command: nodes.Command, dot: Any, piped: list[Any]) -> Any:
        """Evaluate one command. ``piped`` holds the previous command's value, if any, which is the last argument."""
        first, operands = command[0], command[1:]
        if isinstance(first, nodes.Function):
            if first.name in ("and", "or"):
                return self._short_circuit(first.name, operands, dot, piped)
            arguments = [self._evaluate(operand, dot) for operand in operands] + piped
            if first.name != "executeTemplate":
                return self._call(first.name, self._functions[first.name], arguments)
            if not arguments:
                raise self._error("executeTemplate needs a name")
            return self._render_definition(str(arguments[0]), arguments[1] if len(arguments) > 1 else None)
        value = self._evaluate(first, dot)
        if callable(value) and isinstance(first, nodes.FieldChain):  # a method, such as scratch.Get
            return self._call(first.names[-1], value, [self._evaluate(operand, dot) for operand in operands] + piped)
        if operands or piped:
            raise self._error("cannot pass an argument to a value that is not a function")
        if isinstance(first, nodes.Literal) and value is None:
            raise self._error("nil is not a command")
        return value

    def _short_circuit(self, name: str, operands: nodes.Command, dot: Any, piped: list[Any]) -> Any:
        """Evaluate ``and`` or ``or``: return the first argument that decides the result, or else the last one."""
        if not (operands or piped):
            raise self._error(f"{name} needs an argument")
        value = None
        for operand in operands:
            value = self._evaluate(operand, dot)
            if is_true(value) == (name == "or"):
                return value
        return piped[0] if piped else value

    def _evaluate(self, expression: nodes.Expression, dot: Any) -> Any:
        """Return the value of a literal, variable, function call, field chain or nested pipeline. ``dot`` is the
        current value of ``.``.
        """
        match expression:
            case nodes.Literal():
                return expression.value
            case nodes.Dot():
                return dot
            case nodes.Variable():
                return self._declarations(expression.name)[-1]
            case nodes.Function():
                return self._evaluate_command((expression,), dot, [])
            case nodes.FieldChain():
                value = self._evaluate(expression.target, dot)
                for position, name in enumerate(expression.names):
                    value = self._read_field(value, name, is_nested=position > 0)
                return value
            case nodes.Pipeline():
                return self._evaluate_pipeline(expression, dot)

    def _read_field(self, value: Any, name: str, *, is_nested: bool) -> Any:
        """Return a map entry or a struct field. ``is_nested`` is true if ``value`` came from another field."""
        if isinstance(value, dict):
            if name in value or not self._strict:
                return value.get(name)
            raise self._error(f'map has no entry for key "{name[:64]}"')
        if isinstance(value, Struct) and name in value.fields:
            return value.fields[name]
        if value is not None:
            raise self._error(f"a {type_name(value)} has no field {name[:64]}")
        if self._strict or is_nested:
            raise self._error(f"cannot read field .{name[:64]} of a nil value")
        return None

    def _call(self, name: str, function: Callable[..., Any], arguments: list[Any]) -> Any:
        """Call a template function. Errors name the function and the line, but never an argument's value."""
        line = self._line
        if problem := _argument_problem(function, arguments):
            raise TemplateError(f"{name} {problem}", line)
        try:
            result = function(*arguments)
            return normalize(result) if isinstance(result, str) else result
        except TemplateError as error:
            raise error if error.line else TemplateError(f"{name}: {error.message}", line) from None
        except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError):
            raise TemplateError(f"invalid arguments for {name}", line) from None


def _argument_problem(function: Any, arguments: list[Any]) -> str:
    """Check the number and types of arguments against a function's signature. Returns the problem, if there is one.

    A function annotates either all of its parameters or none. The annotation of ``*args`` applies to each of them.
    """
    max_count = function.__code__.co_argcount - inspect.ismethod(function)
    min_count = max_count - len(function.__defaults__ or ())
    is_variadic = function.__code__.co_flags & inspect.CO_VARARGS
    if len(arguments) < min_count or (len(arguments) > max_count and not is_variadic):
        expected_count = min_count if min_count == max_count else f"{min_count} to {max_count}"
        return f"takes {expected_count} arguments, not {len(arguments)}"
    annotations = [annotation for name, annotation in function.__annotations__.items() if name != "return"] or [""]
    for position, argument in enumerate(arguments):
        declared = annotations[min(position, len(annotations) - 1)]  # Only the client's own modules have strings.
        annotation = declared.partition("[")[0] if isinstance(declared, str) else getattr(declared, "__name__", "")
        types = _TYPES_BY_ANNOTATION.get(annotation)
        if types and (not isinstance(argument, types) or (isinstance(argument, bool) and annotation != "bool")):
            return f"takes a {type_name(types[0]())} here, not a {type_name(argument)}"
    return ""
