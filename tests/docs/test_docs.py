"""Checks that the commands in the documentation work and that its statements about the code are accurate.

``CAVEAU_UPDATE_DOCS=1 pytest tests/docs`` rewrites the generated sections.
"""

from __future__ import annotations

import ast
import os
import re
import subprocess
from functools import cache
from pathlib import Path

import caveau
import pytest
from caveau.server.identity.credentials.credentials import KINDS, Event
from caveau.tests.docs.page import Shell, run
from caveau.tests.docs.settings import BLOCKS, field_docstrings, table
from caveau.tests.support.peers import free_port
from caveau.tests.support.released import NEWEST, RELEASES
from caveau.tests.support.tools import needs_cel, require, require_for_script

pytestmark = pytest.mark.heavy

ROOT = Path(caveau.__file__).parent
PAGES = sorted((ROOT / "docs").rglob("*.md"))
DATABASE = "postgres:change-me@127.0.0.1:5432"
RABBITMQ = "http://127.0.0.1:15672"
BUILDS = ("vault-plugins",)  # Pages that compile plugins, which takes minutes.
NEED_OTHER_SERVERS = ("databases", "ldap", "leases", "leaving", "moving", "postgresql-cluster", "rabbitmq", "storage")
END_TO_END = ("README", "agent", "audit", "cluster", "kv", "oidc", "pki", "seal", "server", "services", "transit")
READMES = [ROOT / directory / "README.md" for directory in (".", "tests", "ui")]
TEXTS = [*READMES, *(ROOT / f"{name}.md" for name in ("SECURITY", "CONTRIBUTING", "CHANGELOG", "RELEASING")), *PAGES]


def name_of(page):
    return str(page.relative_to(ROOT).with_suffix("")).removeprefix("docs/")


def page_parameter(page):
    marks = [pytest.mark.long] if page.stem in BUILDS else [needs_cel] if page.stem == "pki" else []
    if page.stem in NEED_OTHER_SERVERS:
        marks.append(pytest.mark.peer)
    if name_of(page) in END_TO_END:
        marks.append(pytest.mark.end_to_end)
    return pytest.param(page, marks=marks, id=name_of(page))


@pytest.mark.slow
@pytest.mark.parametrize("page", [page_parameter(page) for page in (ROOT / "README.md", *PAGES)])
def test_the_commands_of_a_page_work_as_shown(page, tmp_path, request):
    text = re.sub(r"<!-- include: (.+) -->", lambda match: (ROOT / match[1]).read_text(), page.read_text())
    functions = Path(__file__).with_name(f"{page.stem}.sh")
    if functions.exists():
        script = re.sub(
            r"^\. (.+)$", lambda match: functions.with_name(match[1]).read_text(), functions.read_text(), flags=re.M
        )
        text = f"<!-- run: {script} -->\n{text}"
    require_for_script(text)
    if page.stem in BUILDS:
        require("go")
    ports = {port: free_port() for port in dict.fromkeys(re.findall(r"\.[01]:(82\d\d|8500|4646)", text))}
    replacements = {
        f"{host}:{p}": f"127.0.0.1:{local_port}" for p, local_port in ports.items() for host in ("127.0.0.1", "0.0.0.0")
    }
    replacements |= {f"localhost:{port}": f"localhost:{local_port}" for port, local_port in ports.items()}
    replacements |= {"/etc/caveau": f"{tmp_path}/etc", "/var/lib/caveau": f"{tmp_path}/lib"}
    if DATABASE in text:
        database_address = request.getfixturevalue("postgresql").url("").removeprefix("postgres://").removesuffix("/")
        replacements |= {DATABASE: database_address, DATABASE.partition("@")[2]: database_address.partition("@")[2]}
    if RABBITMQ in text:
        node = request.getfixturevalue("rabbitmq")
        node.create_admin("caveau", "first")
        replacements[RABBITMQ] = node.uri
    for directory in ("etc", "lib"):
        (tmp_path / directory).mkdir()
    with Shell(tmp_path, replacements) as shell:
        problems = run(text, shell)
    if problems:
        pytest.fail("\n\n".join(problems), pytrace=False)


@pytest.mark.parametrize("page", [ROOT / "README.md", *PAGES], ids=name_of)
def test_only_tested_commands_have_a_prompt(page):
    untested = re.sub(r"^```console\n.*?^```$", "", page.read_text(), flags=re.S | re.M)
    assert re.findall(r"^ *\$ .*", untested, re.M) == []


def anchors(page: Path) -> set[str]:
    """Return the link anchors of a page's headings, without the ``#``."""
    text = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.S | re.M)
    return {
        re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in re.findall(r"^#+ (.+)$", text, re.M)
    }


@pytest.mark.parametrize("text", TEXTS, ids=name_of)
def test_links_resolve(text):
    for target, _, heading in re.findall(r"\]\(([^)#\s]*)(#([^)]+))?\)", text.read_text()):
        if "://" not in target:
            page = text.parent / target if target else text
            assert page.exists(), target
            assert not heading or heading in anchors(page), f"{target}#{heading}"


@pytest.mark.parametrize(
    "name", ["apply", "backup", "configuration", "design", "moving", "postgresql-cluster", "testing", "upgrading"]
)
def test_a_page_that_a_released_version_names_exists(name):
    assert (ROOT / "docs" / f"{name}.md").exists()


@pytest.mark.parametrize("commit", [[], [RELEASES[NEWEST]]], ids=["this version", "the last release"])
def test_the_pages_and_headings_that_the_product_names_exist(commit):
    require("git")
    command = ["git", "grep", "-h", "docs/", *commit, "--", ":!*.md", ":!tests", ":!server/http/ui/static"]
    lines = subprocess.check_output(command, cwd=ROOT, text=True)
    reference = re.compile(r'(?:"([A-Z][^"\n]+)" in )?(docs/[\w/-]+\.md)(?:(?:, | \()"([A-Z][^"\n]+)")?')
    missing = []
    for before, page, after in reference.findall(lines):
        if commit and Path(page).stem in ("design", "internals", "maintaining"):
            continue  # Only comments name these.
        heading = re.escape(before or after) or ".*"
        if not ((ROOT / page).exists() and re.search(rf"(?m)^#+ {heading}$", (ROOT / page).read_text())):
            missing.append((page, before or after))
    assert missing == []


def test_the_contents_and_the_site_list_every_page_in_the_same_order():
    navigation = (ROOT / "mkdocs.yml").read_text().partition("\nnav:")[2]
    listed = dict.fromkeys(
        re.findall(r"\]\(([\w/-]+\.md)\)", (ROOT / "docs/README.md").read_text().partition("\n## ")[2])
    )
    pages = {str(page.relative_to(ROOT / "docs")) for page in PAGES} - {"README.md", "design.md"}
    assert [page for page in re.findall(r"[\w/-]+\.md", navigation) if page in pages] == [*listed]
    assert {*listed} == pages


def test_the_changelog_has_the_commit_of_each_release():
    commits = re.findall(r"^## .* commit (\w+)\)$", (ROOT / "CHANGELOG.md").read_text(), re.M)
    assert commits[::-1] == [*RELEASES][1:]


def test_only_the_pages_on_upgrades_mention_earlier_releases():
    mention = re.compile(r"\b(earlier|older|previous)\s+(releases?|versions?\s+of\s+Caveau)\b", re.I)
    version = re.compile(r"\b(before|since|until|release|Caveau|in)\s+0\.\d+\.0\b", re.I)
    texts = {name_of(page): page.read_text() for page in (ROOT / "README.md", *PAGES)}
    pages = {name for name, text in texts.items() if mention.search(text) or version.search(text)}
    assert pages == {"upgrading", "development/maintaining"}


SOURCE_DIRECTORIES = (
    "framework", "storage", "engines", "auth", "server", "cli", "agent", "docs", "tests", "scripts", "benchmarks",
    "helm", "docker", "common", "delivery",
)  # fmt: skip


@pytest.mark.parametrize("text", TEXTS, ids=name_of)
def test_files_that_are_named_exist(text):
    for name in re.findall(r"`([\w./-]+/[\w./-]*)`", text.read_text()):
        if (
            name.split("/")[0] in SOURCE_DIRECTORIES
            and (name.endswith("/") or Path(name).suffix)
            and not re.search(r"[A-Z]{3}", Path(name).stem)
        ):
            assert (ROOT / name).exists(), name


# Settings

UNUSED = "no effect yet"
AMBIGUOUS_NAMES = {"role", "local", "description", "options", "path"}


@cache
def names_used_by_server() -> set[str]:
    """Return every name that the server's code uses, excluding code that only parses or displays the configuration."""
    used: set[str] = set()
    for file in (*(ROOT / "server").rglob("*.py"), *(ROOT / "framework").rglob("*.py")):
        declares = file.parent.name == "config" and file.name in ("model.py", "listener.py")
        if file.name == "host.py" or (file.parent.name == "config" and not declares):
            continue
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.Attribute):
                used.add(node.attr)
            elif declares:
                pass
            elif isinstance(node, ast.Constant):
                used.add(str(node.value))
            elif isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
                used.add(node.target.id)
    return used


@pytest.mark.parametrize("block", BLOCKS)
def test_unused_settings_are_marked(block):
    acted = names_used_by_server()
    for name, text in field_docstrings(BLOCKS[block]).items():
        if name not in AMBIGUOUS_NAMES:
            assert (UNUSED in text) == (name not in acted), f"{name}: {text}"


# Generated sections


def check_generated_section(page: Path, name: str, content: str) -> None:
    """Check a generated section of a page, or rewrite it if CAVEAU_UPDATE_DOCS is set."""
    text = page.read_text()
    begin, end = f"<!-- begin {name} -->\n", f"<!-- end {name} -->"
    before, rest = text.split(begin)
    old, after = rest.split(end)
    if os.environ.get("CAVEAU_UPDATE_DOCS"):
        page.write_text(before + begin + content + end + after)
    else:
        assert old == content, f"{page.name} is behind: CAVEAU_UPDATE_DOCS=1 pytest tests/docs"


@pytest.mark.parametrize("block", BLOCKS)
def test_settings_tables_are_up_to_date(block):
    check_generated_section(ROOT / "docs" / "configuration.md", block, table(BLOCKS[block]))


def test_credential_tables_are_up_to_date():
    def names(*groups):
        return ", ".join(event.value[0] for event in Event if any(event in group for group in groups)) or "Nothing"

    page = ROOT / "docs" / "details" / "revocation.md"
    lines = (
        f"| {kind.name} | {kind.obtained_by} | {names(kind.revoked_by, kind.invalid_after)} "
        f"| {names(kind.suspended_by)} |\n"
        for kind in KINDS
    )
    head = "| Credential | Who can obtain it | Revoked by | Suspended by |\n|---|---|---|---|\n"
    check_generated_section(page, "credentials", head + "".join(lines))
    lines = (f"| {' | '.join(event.value)} |\n" for event in Event)
    check_generated_section(page, "events", "| Event | Cause |\n|---|---|\n" + "".join(lines))
