"""Errors in templates."""

from __future__ import annotations

from enum import Enum, auto


class TemplateError(Exception):
    """A template is invalid or cannot be rendered. The message never contains values, because they may be secret."""

    def __init__(self, message: str, line: int = 0) -> None:
        super().__init__(f"line {line}: {message}" if line else message)
        self.message = message
        self.line = line


class SyntaxProblem(Enum):
    """The kinds of syntax errors, so that a caller can report one in its own words."""

    BLOCKS_TOO_DEEP = auto()
    INVALID_TOKEN = auto()
    MISSING_COMMAND = auto()
    MISSING_COMMAND_AFTER_PIPE = auto()
    MISSING_END = auto()
    PARENTHESES_TOO_DEEP = auto()
    UNCLOSED_ACTION = auto()
    UNCLOSED_PARENTHESIS = auto()
    UNEXPECTED_TOKEN = auto()


class TemplateSyntaxError(TemplateError):
    """A template cannot be parsed. ``excerpt`` is the source text at which parsing stopped, and may be empty."""

    def __init__(self, problem: SyntaxProblem, message: str, line: int, excerpt: str = "") -> None:
        super().__init__(message, line)
        self.problem = problem
        self.excerpt = excerpt[:32]
