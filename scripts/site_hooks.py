"""MkDocs hooks that add the generated reference and the pages outside docs/ to the documentation site.

Pages are written for the repository, so their links are relative to their own file. The hooks translate these links.
"""

import posixpath
import re
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from site_appendices import APPENDIX_PATHS, appendix_pages
from site_reference import ReferencePage, api_pages, cli_pages

ROOT = Path(__file__).resolve().parents[1]
SITE_PATHS = {
    "README.md": "overview.md",
    "CHANGELOG.md": "changelog.md",
    "SECURITY.md": "security.md",
    "CONTRIBUTING.md": "contributing.md",
    "benchmarks/README.md": "benchmarks.md",
}
"""The pages outside docs/: their path in the site, keyed by their path in the repository."""
_REPOSITORY_PATHS = {site_path: path for path, site_path in SITE_PATHS.items()}
_LINK_TARGET = re.compile(r"(?<=\]\()[\w./-]+(?=(?:#[^)\s]*)?\))")
_TABLE_ROW = re.compile(r"^\|.*", re.MULTILINE)
_CODE_SPAN = re.compile(r"`[^`]+`")
_REFERENCE_SEARCH_BOOST = 0.1  # the reference has thousands of headings, which would otherwise outrank the guides

_reference: dict[str, list[ReferencePage]] = {}
"""The generated pages, keyed by the title of their section in the navigation."""


def on_config(config: MkDocsConfig) -> None:
    """Generate the reference, and add its pages to their sections of the navigation."""
    _reference.update({"CLI reference": cli_pages(), "API reference": api_pages(ROOT / "pyproject.toml")})
    _reference["Appendices"] = appendix_pages()
    _fill_sections(config.nav or [])


def _fill_sections(entries: list[Any]) -> None:
    for section in (entry for entry in entries if isinstance(entry, dict)):
        for title, children in section.items():
            if title in _reference:
                children[:] = [{page.title: page.path} for page in _reference[title]]
            elif isinstance(children, list):
                _fill_sections(children)


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Add the pages that are not files in docs/."""
    for path, site_path in SITE_PATHS.items():
        files.append(File.generated(config, site_path, abs_src_path=str(ROOT / path)))
    for pages in _reference.values():
        for page in pages:
            files.append(File.generated(config, page.path, content=page.markdown))


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Adapt a page's Markdown to the site, and set its weight in the search."""
    site_path = page.file.src_uri
    if site_path.startswith("reference/") or site_path in APPENDIX_PATHS.values():
        page.meta["search"] = {"boost": _REFERENCE_SEARCH_BOOST}
        return markdown
    if site_path == "README.md":
        page.meta["search"] = {"exclude": True}  # it only repeats the titles of the other pages
    markdown = _TABLE_ROW.sub(_unescape_pipes, _translate_links(markdown, site_path))
    return markdown + _reference_contents() if site_path == "reference.md" else markdown


def _translate_links(markdown: str, site_path: str) -> str:
    """Point relative links at their targets' paths in the site. MkDocs then reports targets that are not there."""
    repository_directory = posixpath.dirname(_REPOSITORY_PATHS.get(site_path, f"docs/{site_path}"))

    def translate(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(repository_directory, link[0]))
        site_target = (SITE_PATHS | APPENDIX_PATHS).get(target) or posixpath.relpath(target, "docs")
        return posixpath.relpath(site_target, posixpath.dirname(site_path) or ".")

    return _LINK_TARGET.sub(translate, markdown)


def _unescape_pipes(row: re.Match[str]) -> str:
    """Remove the backslash that GitHub requires before a pipe in a table's code span, because MkDocs would show it."""
    return _CODE_SPAN.sub(lambda span: span[0].replace("\\|", "|"), row[0])


def _reference_contents() -> str:
    """Return links to the generated pages. They cannot be in docs/reference.md, where their targets do not exist."""
    return "".join(
        f"\n## {title}\n\n" + "".join(f"- [{page.title}]({page.path})\n" for page in pages)
        for title, pages in _reference.items()
    )
