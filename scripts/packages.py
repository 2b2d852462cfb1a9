"""Write the kernel's reading list and the table of the server's areas into docs/development/internals.md."""

import ast
import textwrap
import tomllib
from collections.abc import Iterable

from caveau.tests.kernel.declaration import COVERED, DECLARATION, KERNEL, ROOT, TRUSTED, files

SERVER = ROOT / "server"
PAGE = ROOT / "docs" / "development" / "internals.md"


def packages() -> list[str]:
    """Return the server's packages and top-level modules, from the top layer to the bottom."""
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
    (layers,) = [contract["layers"] for contract in contracts if contract.get("containers") == ["caveau.server"]]
    return [name for layer in layers for name in layer.split(" | ")]


def table() -> str:
    """Return the Markdown table of packages."""
    rows = []
    for name in packages():
        sources = sorted((SERVER / name).rglob("*.py"), key=lambda file: (len(file.parts), file))
        sources = sources or [SERVER / f"{name}.py"]
        summary = (ast.get_docstring(ast.parse(sources[0].read_text())) or "").partition("\n\n")[0].replace("\n", " ")
        rows.append(f"| `{name}{'/' if len(sources) > 1 else '.py'}` | {summary.replace('``', '`')} |\n")
    return "| In `server/` | Contents |\n|---|---|\n" + "".join(rows)


def _lines(paths: Iterable[str]) -> int:
    return sum((ROOT / path).read_text().count("\n") for path in paths)


def _share(paths: Iterable[str]) -> str:
    return f"{round(100 * _lines(paths) / _lines(KERNEL), -1):.0f}%"


def _names(patterns: list[str]) -> str:
    files(patterns)  # raises if one is missing
    return ", ".join(f"`{pattern.replace(',', ', ')}`" for pattern in patterns)


def reading_list() -> str:
    """Return the kernel's size and parts. The figures are rounded, so that few commits change them."""
    size = (
        f"The kernel has about {round(_lines(KERNEL), -3):,} lines. CI requires full branch coverage for about "
        f"{_share(KERNEL & COVERED)} of them."
    )
    trusted = (
        f"Another {round(_lines(TRUSTED), -3):,} lines are trusted infrastructure, such as storage backends, the "
        "wiring and offline commands. That code has no route handlers, but it may hold the store or the keys."
    )
    lines = [
        textwrap.fill(f"{size} {trusted}", 120),
        "\n| Part | What it enforces | Modules |\n|---|---|---|",
        *(f"| {part['name']} | {part['summary']} | {_names(part['modules'])} |" for part in DECLARATION["part"]),
        "\n### Enforced outside the kernel\n\n| Guarantee | Modules |\n|---|---|",
        *(f"| {entry['summary']} | {_names(entry['modules'])} |" for entry in DECLARATION["outside"]),
    ]
    return "\n".join(lines) + "\n"


def page() -> str:
    """Return the text of docs/development/internals.md with its generated sections up to date."""
    text = PAGE.read_text()
    for name, section in {"kernel": reading_list(), "packages": table()}.items():
        begin, end = f"<!-- begin {name} -->\n", f"<!-- end {name} -->\n"
        text = text[: text.index(begin)] + begin + section + text[text.index(end) :]
    return text


if __name__ == "__main__":
    PAGE.write_text(page())
