"""Checks that the commands in the documentation work and that its statements about the code are accurate.

``CAVEAU_UPDATE_DOCS=1 pytest tests/docs`` rewrites the generated sections.
"""

import ast
import os
import re
from functools import cache
from pathlib import Path

import caveau
import pytest
from caveau.server.identity.credentials.kinds import KINDS, Event
from caveau.tests.docs.page import Shell, parse_steps, run
from caveau.tests.docs.settings import BLOCKS, field_docstrings, table
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import needs_cel, require, require_for_script

ROOT = Path(caveau.__file__).parent
PAGES = sorted((ROOT / "docs").rglob("*.md"))
DATABASE = "postgres:change-me@127.0.0.1:5432"
RABBITMQ = "http://127.0.0.1:15672"
BUILDS = ("vault-plugins",)  # Pages that compile plugins, which takes minutes.
NEED_OTHER_SERVERS = ("databases", "ldap", "leases", "leaving", "moving", "postgresql-cluster", "rabbitmq", "storage")


def name_of(page):
    return str(page.relative_to(ROOT).with_suffix("")).removeprefix("docs/")


def has_commands(page):
    return any(parse_steps(page.read_text())) or Path(__file__).with_name(f"{page.stem}.sh").exists()


def page_parameter(page):
    marks = [pytest.mark.long] if page.stem in BUILDS else [needs_cel] if page.stem == "pki" else []
    if page.stem in NEED_OTHER_SERVERS:
        marks.append(pytest.mark.peer)
    return pytest.param(page, marks=marks, id=name_of(page))


@pytest.mark.slow
@pytest.mark.parametrize("page", [page_parameter(page) for page in (ROOT / "README.md", *PAGES) if has_commands(page)])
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
