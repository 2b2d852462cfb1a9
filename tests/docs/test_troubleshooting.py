"""The pages for troubleshooting quote only messages that the code still produces."""

import ast
import re
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = (
    "agent", "cli", "framework", "server", "storage", "auth", "engines", "common", "delivery", "installer", "copying",
)  # fmt: skip


@cache
def string_literals(source: str) -> list[str]:
    """Return the strings in Python source code, except docstrings. Each field of an f-string becomes ``...``."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    literals = []
    for node in nodes:
        if isinstance(node, ast.JoinedStr):
            literals.append("".join(part.value if isinstance(part, ast.Constant) else "..." for part in node.values))
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
            literals.append(node.value)
    return literals


def test_every_quoted_message_is_in_the_source_code():
    text = "".join((ROOT / "docs" / page).read_text() for page in ("troubleshooting.md", "details/cluster.md"))
    messages = re.findall(r"^### `(.+)`$", text, re.MULTILINE)
    sources = [file.read_text() for package in PACKAGES for file in (ROOT / package).rglob("*.py")]

    def exists(message: str) -> bool:
        words, pattern = re.findall(r"\w+", message), re.compile(".*".join(map(re.escape, message.split("..."))))
        candidates = (source for source in sources if all(word in source for word in words))  # parsing all is slow
        return any(pattern.search(literal) for source in candidates for literal in string_literals(source))

    assert len(messages) > 20
    assert [message for message in messages if not exists(message)] == []
