"""The guarantees in SECURITY.md and the advisories in docs/advisories.md name the tests that verify them."""

from __future__ import annotations

import ast
import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
NAMED = re.compile(r"`([\w/]+\.py)`((?:[:,] `test_\w+`)*)")


def test_every_promise_names_tests_that_exist():
    rows = [
        line for line in (ROOT / "SECURITY.md").read_text().splitlines() if line.startswith("| ") and "---" not in line
    ]
    assert len(rows) > 10
    for row in rows[1:]:
        named = NAMED.findall(row.rpartition("|")[0].rpartition("|")[2])
        assert named, row
        for file, tests in named:
            source = (ROOT / "tests" / file).read_text()
            for test in re.findall(r"test_\w+", tests):
                assert f"def {test}(" in source, f"{file} has no {test}"


def marked_advisories() -> set[tuple[str, str, str]]:
    """Return each advisory, file and test that an ``advisory`` marker connects."""
    marked = set()
    for path in (ROOT / "tests").rglob("test_*.py"):
        source = path.read_text()
        for test in ast.walk(ast.parse(source)) if "mark.advisory" in source else ():
            for decorator in getattr(test, "decorator_list", ()):
                if ast.unparse(decorator).startswith("pytest.mark.advisory("):
                    file = path.relative_to(ROOT / "tests").as_posix()
                    marked |= {(advisory.value, file, test.name) for advisory in decorator.args}
    return marked


def test_the_page_about_advisories_agrees_with_the_markers():
    rows = re.findall(r"^\| ([A-Z]{3}.*?) \| .* \| (.*) \|$", (ROOT / "docs" / "advisories.md").read_text(), re.M)
    assert len(rows) > 40
    assert [advisories for advisories, tests in rows if "`test_" not in tests] == []
    assert marked_advisories() == {
        (advisory, file, test)
        for advisories, cell in rows
        for advisory in advisories.split(", ")
        for file, tests in NAMED.findall(cell)
        for test in re.findall(r"test_\w+", tests)
    }


def test_every_example_configuration_requires_a_token_for_key_share_operations():
    files = [*ROOT.glob("docker/*.hcl"), ROOT / "cli/setup/caveau.hcl"]
    examples = [(file.name, file.read_text()) for file in files]
    for page in (ROOT / "README.md", *ROOT.glob("docs/*.md")):
        examples += [(page.name, block) for block in page.read_text().split("```")[1::2]]
    complete = [(name, text) for name, text in examples if re.search(r'storage"?:? [{"].*listener', text, re.DOTALL)]
    assert len(complete) > 10
    assert [name for name, text in complete if not re.search(r'enable_unauthenticated_access"? ?[=:] \[\]', text)] == []
