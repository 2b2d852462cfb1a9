"""Checks the references that the strict build of the site cannot see. ``scripts/docs`` runs this."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from caveau.tests.docs.security_tests import AREAS, advisory_tests
from caveau.tests.support.released import NEWEST, RELEASES

ROOT = Path(__file__).resolve().parents[1]
PAGES = sorted((ROOT / "docs").rglob("*.md"))
OUTSIDE_THE_SITE = [*sorted(ROOT.glob("*.md")), ROOT / "tests/README.md", ROOT / "ui/README.md"]

_SOURCE_DIRECTORIES = (
    "framework", "storage", "engines", "auth", "server", "cli", "agent", "docs", "tests", "scripts", "benchmarks",
    "helm", "docker", "common", "delivery", "installer", "copying",
)  # fmt: skip
_NAMED_BY_OLD_RELEASES = (
    "apply", "backup", "configuration", "design", "moving", "postgresql-cluster", "testing", "upgrading",
)  # fmt: skip
_PAGE_AND_HEADING = re.compile(r'(?:"([A-Z][^"\n]+)" in )?(docs/[\w/-]+\.md)(?:(?:, | \()"([A-Z][^"\n]+)")?')


def broken_links() -> Iterator[str]:
    for text in OUTSIDE_THE_SITE:
        for target, anchor in re.findall(r"\]\(([^)#\s]*)(?:#([^)]+))?\)", text.read_text()):
            page = text.parent / target if target else text
            if "://" not in target and not (page.exists() and (not anchor or anchor in _anchors(page))):
                yield f"{text.relative_to(ROOT)} links to {target}#{anchor}, which does not exist."


def _anchors(page: Path) -> set[str]:
    prose = re.sub(r"(?ms)^```.*?^```$", "", page.read_text())
    headings = re.findall(r"(?m)^#+ (.+)$", prose)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def missing_files() -> Iterator[str]:
    for text in (*OUTSIDE_THE_SITE, *PAGES):
        for name in re.findall(r"`([\w./-]+/[\w./-]*)`", text.read_text()):
            is_path = name.partition("/")[0] in _SOURCE_DIRECTORIES and (name.endswith("/") or Path(name).suffix)
            is_placeholder = re.search(r"[A-Z]{3}", Path(name).stem)
            if is_path and not is_placeholder and not (ROOT / name).exists():
                yield f"{text.relative_to(ROOT)} names {name}, which does not exist."


def missing_pages() -> Iterator[str]:
    """Messages name pages and headings, and the messages of installed releases cannot change."""
    references = {(f"docs/{name}.md", "") for name in _NAMED_BY_OLD_RELEASES}
    for commit in [], [RELEASES[NEWEST]]:
        command = ["git", "grep", "-h", "docs/", *commit, "--", ":!*.md", ":!tests", ":!server/http/ui/static"]
        for before, page, after in _PAGE_AND_HEADING.findall(subprocess.check_output(command, cwd=ROOT, text=True)):
            is_in_a_comment = Path(page).stem in ("design", "internals", "maintaining")
            if not (commit and is_in_a_comment):
                references.add((page, before or after))
    for page, heading in sorted(references):
        file = ROOT / page
        if not (file.exists() and re.search(rf"(?m)^#+ {re.escape(heading) or '.*'}$", file.read_text())):
            yield f"Caveau or one of its releases names {page} {heading!r}, which does not exist."


def unlisted_pages() -> Iterator[str]:
    contents = (ROOT / "docs/README.md").read_text()
    for name in {page.relative_to(ROOT / "docs").as_posix() for page in PAGES} - {"README.md", "design.md"}:
        if f"]({name})" not in contents:
            yield f"docs/README.md does not list {name}."


def untested_commands() -> Iterator[str]:
    for page in (ROOT / "README.md", *PAGES):
        for line in re.findall(r"(?m)^ *\$ .*", re.sub(r"(?ms)^```console\n.*?^```$", "", page.read_text())):
            yield f"{page.relative_to(ROOT)} has a prompt outside a console block, where no test runs it: {line}"


def untested_advisories() -> Iterator[str]:
    tests = advisory_tests()
    rows = [advisory["ids"] for area in AREAS for advisory in area["advisory"]]
    for ids in rows:
        if not set.intersection(*(tests.get(name, set()) for name in ids)):
            yield f"No test has an advisory marker with {', '.join(ids)}."
    for name in tests.keys() - {name for ids in rows for name in ids}:
        yield f"tests/docs/advisories.toml does not list {name}."


if __name__ == "__main__":
    checks = broken_links, missing_files, missing_pages, unlisted_pages, untested_commands, untested_advisories
    sys.exit("\n".join(problem for check in checks for problem in check()) or None)
