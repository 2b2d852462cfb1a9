"""The list of event types agrees with the manual, and with the code that sends events."""

import re
from pathlib import Path

from caveau.common.event_types import EVENT_TYPES, event_types_warning

ROOT = Path(__file__).parents[2]


def test_the_manual_lists_exactly_these_types():
    table = (ROOT / "docs/event-types.md").read_text().partition("| Prefix | Names |")[2].partition("\n\n")[0]
    documented = set()
    for prefixes, names in re.findall(r"^\| (.*?) \| (.*) \|$", table, re.MULTILINE):
        for prefix in re.findall("`(.*?)`", prefixes):
            for name, can_fail in re.findall("`([a-z*-]+)`(†?)", names):
                changes = [name.replace("*", change) for change in ("create", "update", "delete")]
                documented |= {f"{prefix}/{each}" for each in [*changes, *[f"{name}-fail"] * bool(can_fail)]}
    assert documented == set(EVENT_TYPES)


def test_every_type_in_the_code_is_listed():
    sender = r"(?:notify\(\s*|_failure\(self.system, \[|_EVENT = |Event\(\[|types = \[|event = |_server_event\()"
    files = [*ROOT.glob("engines/**/*.py"), ROOT / "server/namespaces/events.py"]
    sent = {name for file in files for name in re.findall(rf'{sender}f?"([^"]+/[^"]+)"', file.read_text())}
    assert {"kv-v2/data-write", "aws/rotate", "ldap/root-rotate", "server/{change}"} <= sent
    assert not event_types_warning([re.sub("{.*?}", "*", name) for name in sent])
