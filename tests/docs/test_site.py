"""The documentation site: its search, its generated reference, and that it works offline.

The tests build the site, which fails on a broken link. If ``CAVEAU_SITE`` is set, they use the site in that directory.
"""

import html
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from caveau.tests.differential.intended import INTENDED
from caveau.tests.differential.intended_vault import VAULT
from caveau.tests.differential.sweep import ABSENT
from caveau.tests.support.tools import require

HERE = Path(__file__).parent
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Path:
    if built := os.environ.get("CAVEAU_SITE"):
        return Path(built)
    directory = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "mkdocs", "build", "-f", HERE.parents[1] / "mkdocs.yml", "-d", directory / "site"]
    build = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    assert build.returncode == 0, build.stderr
    return directory / "site"


def section_text(page: Path, heading: str) -> str:
    """Return the text of a level 2 section of a built page, with single spaces between words."""
    sections = [re.sub(r"</?(code|span)[^>]*>", "", section) for section in page.read_text().split("<h2")]
    texts = [" ".join(html.unescape(re.sub(r"<[^>]*>", " ", f"<h2{section}")).split()) for section in sections]
    (text,) = (text for text in texts if text.startswith(f"{heading} ¶"))
    return text


@pytest.mark.peer
def test_terms_from_vaults_documentation_find_the_right_page_among_the_first_three(site):
    require("node")
    lines = (HERE / "search_terms.txt").read_text().splitlines()
    expected = dict(line.split(": ") for line in lines if not line.startswith("#"))
    results = json.loads(subprocess.check_output(["node", HERE / "search.js", site, *expected]))
    assert len(expected) >= 40
    assert {term: results[term][:3] for term, page in expected.items() if page not in results[term][:3]} == {}


def test_pages_load_nothing_from_other_hosts(site):
    external = re.compile(r"""<(?:script|link|img|iframe)\b[^>]*\b(?:src|href)=["']?(?:https?:)?//[^>]*""")
    assert [tag for page in site.rglob("*.html") for tag in external.findall(page.read_text())] == []
    assert 'src="assets/iframe-worker.js"' in (site / "index.html").read_text()  # for searching without a web server


def test_the_appendix_has_a_row_for_every_intended_difference(site):
    assert 'href="differences.html"' in (site / "compatibility.html").read_text().partition("<article")[2]
    assert (site / "differences.html").read_text().count("<tr>") == len(ABSENT) + len(VAULT) + len(INTENDED) + 3


def test_the_appendices_name_the_tests_of_guarantees_and_advisories(site):
    shares = section_text(
        site / "security-tests.html", "An attacker who has some key shares, but fewer than the threshold"
    )
    assert "test_fewer_shares_fit_every_secret" in shares
    assert re.search(r"GHSA-2cjw-94fw-wqjx.*\btest_\w+", section_text(site / "advisory-tests.html", "Open by default"))


def test_the_list_of_metrics_has_types_and_labels(site):
    assert "raft.peer.connected peer_id 1 if the peer is connected" in section_text(site / "metrics.html", "Gauges")


def test_the_cli_reference_has_subcommands_with_their_options(site):
    text = section_text(site / "reference/cli/kv.html", "caveau kv get")
    assert "-version int" in text
    assert "-mount string" in text


def test_the_api_reference_has_parameters_with_types_and_defaults(site):
    text = section_text(site / "reference/api/secrets-totp.html", "POST totp/keys/{name}")
    assert "POST /v1/totp/keys/{name}" in text
    assert "name (in the path) string required" in text
    assert "algorithm string SHA1" in text
