"""Every change that the upgrade guide lists for the releases after 0.2.0 has its two tests in ``accepted.py``."""

from __future__ import annotations

import importlib
import inspect
import re
from pathlib import Path

import pytest

from .accepted import LISTED

GUIDE = Path(__file__).parents[2] / "docs" / "upgrading.md"


def test_every_listed_change_has_an_entry():
    text = GUIDE.read_text()
    text = text[text.index("## Upgrade to") : text.index("## Upgrade to 0.2.0")]
    # Whatever is not a heading or a comment is a change, so that a paragraph without a title fails too.
    changes = [" ".join(block.split()) for block in re.split(r"\n(?=\S)", text) if not block.startswith(("#", "<!--"))]
    titles = [re.sub(r"^- \*\*(.+?)[.:]?\*\*.*", r"\1", change) for change in changes]
    assert sorted(titles) == sorted(LISTED)


@pytest.mark.parametrize("title", LISTED)
def test_the_entry_names_an_exploit_and_a_neighbour(title):
    change = LISTED[title]
    module = importlib.import_module(f"caveau.tests.upgrades.changes.{change.module}")
    exploit, neighbour = (inspect.getsource(getattr(module, name)) for name in (change.exploit, change.neighbour))
    assert "release.fixed()" in exploit
    assert "release.fixed()" not in neighbour
    assert "@compared_with(" in exploit
    assert "@compared_with(" in neighbour
