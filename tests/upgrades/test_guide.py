"""Every change that the upgrade guide lists for the releases after 0.2.0 has a reason in ``accepted.py``."""

from __future__ import annotations

import re
from pathlib import Path

from .accepted import LISTED

GUIDE = Path(__file__).parents[2] / "docs" / "upgrading.md"


def test_every_listed_change_has_a_reason():
    text = GUIDE.read_text()
    text = text[text.index("## Upgrade to") : text.index("## Upgrade to 0.2.0")]
    # Whatever is not a heading or a comment is a change, so that a paragraph without a title fails too.
    changes = [" ".join(block.split()) for block in re.split(r"\n(?=\S)", text) if not block.startswith(("#", "<!--"))]
    titles = [re.sub(r"^- \*\*(.+?)[.:]?\*\*.*", r"\1", change) for change in changes]
    assert sorted(titles) == sorted(LISTED)
