"""Configuration errors, with their file and line."""

from __future__ import annotations


class ConfigError(Exception):
    """The configuration cannot be used. The message has one line for each problem, with its file and line."""

    def __init__(self, *problems: str) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


def with_location(source: str, line: int, message: str) -> str:
    """Prefix a message with its file and line."""
    return f"{source}:{line}: {message}"
