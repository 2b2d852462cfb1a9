"""Generates the mutants of some lines of a source file, and activates one in the running process."""

import ast
import re
import textwrap
from collections.abc import Iterator
from copy import copy
from pathlib import Path
from types import CodeType, FunctionType
from typing import NamedTuple

_LOG_CALL = re.compile(r"_?log(ger)?\.(debug|info|warning|error|exception)")
_PAIRS = [
    (ast.Lt, ast.LtE), (ast.Gt, ast.GtE), (ast.Eq, ast.NotEq), (ast.Is, ast.IsNot), (ast.In, ast.NotIn),
    (ast.Add, ast.Sub), ("min", "max"), ("any", "all"),
]  # fmt: skip
_COUNTERPARTS = dict(_PAIRS) | {second: first for first, second in _PAIRS}
_ISLICE = "__import__('itertools').islice"  # the mutated module may not import it
_DESCRIPTION_CHARACTERS = 150


class Mutant(NamedTuple):
    path: str
    function_line: int  # the first line of the outermost function, including its decorators
    lines: range  # a test can notice the mutant only if it executes one of these
    node: ast.stmt | ast.expr
    replacement: str

    def __str__(self) -> str:
        change = "only the first item" if self.replacement.startswith(_ISLICE) else self.replacement
        old, new = (textwrap.shorten(code, _DESCRIPTION_CHARACTERS) for code in (ast.unparse(self.node), change))
        return f"{self.path}:{self.node.lineno}:{self.node.col_offset + 1}: {old}  →  {new}"

    def activate(self, functions: list[FunctionType]) -> None:
        """Replace the code of the function, which is one of ``functions``, so that every reference to it is mutated."""
        file, node = Path(self.path).resolve(), self.node
        lines = file.read_bytes().splitlines(keepends=True)
        before = b"".join(lines[: node.lineno - 1]) + lines[node.lineno - 1][: node.col_offset]
        after = lines[node.end_lineno - 1][node.end_col_offset :] + b"".join(lines[node.end_lineno :])
        replacement = self.replacement if isinstance(node, ast.stmt) else f"({self.replacement})"
        module = compile(before + replacement.encode() + after, file, "exec", dont_inherit=True)
        code = next(code for code in _nested_code(module) if _is_function_at(code, self.function_line))
        matches = [
            function
            for function in functions
            if function.__code__.co_filename == str(file) and _is_function_at(function.__code__, self.function_line)
        ]
        assert matches, "the function is not loaded"
        for function in matches:
            function.__code__ = code


def _is_function_at(code: CodeType, line: int) -> bool:
    return code.co_firstlineno == line and not code.co_name.startswith("<")  # such as a lambda in a decorator


def _nested_code(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested_code(constant)


def generate(path: str, changed_lines: set[int]) -> Iterator[Mutant]:
    """Yield the mutants of the function bodies in ``path`` that touch one of ``changed_lines``."""
    for function in _functions(ast.parse(Path(path).read_text())):
        first_line = min(node.lineno for node in (function, *function.decorator_list))
        for statement, parent in (pair for top in function.body for pair in _walk(top, top)):
            for node, replacement in _changes(parent):
                if changed_lines.isdisjoint(range(node.lineno, node.end_lineno + 1)):
                    continue
                # A method without ``super()`` has no closure, so its code could not replace the original.
                if "super()" in replacement or "super()" not in ast.unparse(node):
                    yield Mutant(path, first_line, range(statement.lineno, node.end_lineno + 1), node, replacement)


def _functions(parent: ast.Module | ast.ClassDef) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    for node in parent.body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield node
        elif isinstance(node, ast.ClassDef):
            yield from _functions(node)


def _walk(node: ast.AST, statement: ast.stmt) -> Iterator[tuple[ast.stmt, ast.AST]]:
    """Yield each node with its statement, except for logging, assertions, patterns and the text of messages."""
    match node:
        case ast.Expr(ast.Call(function)) if _LOG_CALL.fullmatch(ast.unparse(function)):
            return
        case ast.Assert() | ast.pattern() | ast.JoinedStr():
            return
        case ast.stmt():
            statement = node
    yield statement, node
    for child in ast.iter_child_nodes(node):
        yield from _walk(child, statement)


def _changes(node: ast.AST) -> Iterator[tuple[ast.stmt | ast.expr, str]]:
    """Yield ``node`` or one of its children, with the source of a replacement."""

    def with_fields(**fields: object) -> str:
        changed = copy(node)
        vars(changed).update(fields)
        return ast.unparse(changed)

    match node:
        case ast.If(test) | ast.IfExp(test) | ast.comprehension(ifs=[test, *_]):
            yield from ((test, "False"), (test, "True"))
        case ast.For(iter=items):
            yield items, f"{_ISLICE}({ast.unparse(items)}, 1)"
        case ast.Expr(ast.Call() | ast.Await()) | ast.Assign([ast.Attribute() | ast.Subscript()]):
            yield node, "pass"
        case ast.AugAssign() | ast.Delete() | ast.Raise() | ast.Break() | ast.Continue():
            yield node, "pass"
        case ast.BoolOp(values=operands):
            for omitted in operands:
                yield node, with_fields(values=[operand for operand in operands if operand is not omitted])
        case ast.UnaryOp(ast.Not(), operand):
            yield node, ast.unparse(operand)
        case ast.Compare(ops=operators):
            for index, operator in enumerate(operators):
                yield (
                    node,
                    with_fields(ops=[*operators[:index], _COUNTERPARTS[type(operator)](), *operators[index + 1 :]]),
                )
        case ast.BinOp(op=ast.Add() | ast.Sub() as operator):
            yield node, with_fields(op=_COUNTERPARTS[type(operator)]())
        case ast.Call(ast.Name(name)) if name in _COUNTERPARTS:
            yield node, with_fields(func=ast.Name(_COUNTERPARTS[name]))
        case ast.Constant(int(value)):
            yield node, str(not value if isinstance(value, bool) else value + 1)
