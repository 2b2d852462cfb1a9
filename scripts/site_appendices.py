"""Generates the appendices of the documentation site from the data that the tests use."""

from collections.abc import Iterable

from caveau.tests.differential.intended import INTENDED, Intended
from caveau.tests.differential.intended_vault import VAULT
from caveau.tests.differential.sweep import ABSENT
from caveau.tests.docs.security_tests import AREAS, THREATS, advisory_tests
from site_metrics import DESCRIPTIONS_PATH, described_metrics
from site_reference import ReferencePage

APPENDIX_PATHS = {
    "tests/differential/intended.py": "differences.md",
    "tests/docs/guarantees.toml": "security-tests.md",
    "tests/docs/advisories.toml": "advisory-tests.md",
    DESCRIPTIONS_PATH: "metrics.md",
}
"""Each appendix's path in the site, keyed by its data file. On the site, a link to the file leads to the appendix."""


def appendix_pages() -> list[ReferencePage]:
    return [_metrics(), _differences(), _guarantees(), _advisories()]


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in (head, ("---",) * len(head), *rows))


def _metrics() -> ReferencePage:
    metrics = described_metrics()

    def table(kind: str, heading: str) -> str:
        rows = (
            (f"`{metric.name}`", ", ".join(f"`{label}`" for label in sorted(metric.labels)), description)
            for metric, description in metrics.items()
            if metric.type == kind
        )
        return _table(("Name", "Labels", heading), rows)

    markdown = f"""# List of metrics

[Telemetry](telemetry.md#list-of-metrics) describes the prefix and the units. A part of a name in capitals is a
placeholder.

## Summaries

{table("summary", "Duration of")}
## Counters

{table("counter", "Number of")}
## Gauges

The gauges marked † are updated every `usage_gauge_period`.

{table("gauge", "Value")}"""
    return ReferencePage("metrics.md", "List of metrics", markdown)


def _difference_table(differences: Iterable[Intended]) -> str:
    def cell(pattern: str) -> str:
        return "any" if pattern == ".*" else f"`{pattern}`"

    rows = ((row.reason, cell(row.request), cell(row.aspect)) for row in differences)
    return _table(("Difference", "Requests", "Part of the response"), rows)


def _differences() -> ReferencePage:
    absent = ((f"`{path.removeprefix('/')}{'*' * path.endswith('/')}`", reason) for path, reason in ABSENT.items())
    markdown = f"""# All API differences

[Compatibility](compatibility.md) describes the differences that you might notice. This appendix lists all that the
tests accept, with the regular expressions that recognize them. In these, `$kv2` stands for a test mount, `$n` for a
generated name, and a word before the HTTP method for the caller, such as `anon` for a caller without a token.

## Unsupported endpoints

The comparison with OpenBao skips only these paths. The unsupported ones return 404 or 400.

{_table(("Path", "Reason"), absent)}
## Differences from Vault

The comparison with Vault ignores the text of error messages.

{_difference_table(VAULT)}
## Differences from OpenBao

A row that does not mention Vault may describe a difference from Vault as well.

{_difference_table(INTENDED)}"""
    return ReferencePage("differences.md", "All API differences", markdown)


def _test_list(tests: Iterable[str]) -> str:
    return "".join(f"- `tests/{test}`\n" for test in tests)


def _guarantees() -> ReferencePage:
    title = "Security guarantees and their tests"
    parts = [f"# {title}\n\nThe [security model](security.md) summarizes these guarantees.\n"]
    for threat in THREATS:
        parts.append(f"## {threat['name']}\n")
        parts += (f"{guarantee['text']}\n\n{_test_list(guarantee['tests'])}" for guarantee in threat["guarantee"])
    return ReferencePage("security-tests.md", title, "\n".join(parts))


def _advisories() -> ReferencePage:
    title = "Regression tests for advisories"
    parts = [f"# {title}\n\n[Security advisories](advisories.md) explains what this list covers.\n"]
    marked = advisory_tests()
    for area in AREAS:
        parts.append(f"## {area['name']}\n")
        for advisory in area["advisory"]:
            tests = sorted(set.intersection(*(marked[name] for name in advisory["ids"])))
            parts.append(f"**{', '.join(advisory['ids'])}.** {advisory['text']}\n\n{_test_list(tests)}")
    return ReferencePage("advisory-tests.md", title, "\n".join(parts))
