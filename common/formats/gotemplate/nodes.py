"""The syntax tree of a template."""

from __future__ import annotations

from typing import NamedTuple, TypeAlias


class Literal(NamedTuple):
    """A constant, and how the template spells it. Bytes that are not UTF-8 are surrogate escapes."""

    value: str | int | float | bool | None
    source: str


class Dot(NamedTuple):
    """The current value: ``.``"""


class Variable(NamedTuple):
    name: str


class Function(NamedTuple):
    name: str


class FieldChain(NamedTuple):
    """``target.A.B``. The target of ``.A.B`` is ``Dot``."""

    target: Expression
    names: tuple[str, ...]


class Pipeline(NamedTuple):
    """``$x, $y := command | command``. ``is_assignment`` is true for ``=``, which sets existing variables."""

    line: int
    variables: tuple[str, ...]
    is_assignment: bool
    commands: tuple[Command, ...]


Expression: TypeAlias = Literal | Dot | Variable | Function | FieldChain | Pipeline
Command: TypeAlias = tuple[Expression, ...]
"""A single value, or a function followed by its arguments."""


class Text(NamedTuple):
    text: str


class Action(NamedTuple):
    """``{{ pipeline }}``, which prints its value unless it sets a variable. ``source`` includes the delimiters."""

    pipeline: Pipeline
    source: str


class Branch(NamedTuple):
    """An ``if``, ``with`` or ``range`` block."""

    keyword: str
    pipeline: Pipeline
    body: Nodes
    else_body: Nodes


class TemplateCall(NamedTuple):
    """``{{ template "name" pipeline }}``"""

    line: int
    name: str
    pipeline: Pipeline | None


class LoopControl(NamedTuple):
    """``break`` or ``continue``."""

    keyword: str


Node: TypeAlias = Text | Action | Branch | TemplateCall | LoopControl
Nodes: TypeAlias = tuple[Node, ...]


class Tree(NamedTuple):
    """A parsed template."""

    nodes: Nodes
    definitions: dict[str, Nodes]
    """The templates from ``define`` and ``block``, by name."""
    function_lines: dict[str, int]
    """Every function that the template names, with the line of its first use."""
