"""Read the files in ``survivors/``, which record why no test kills a mutant.

A record is a line with a category and a reason, followed by one indented line for each mutant, exactly as
``scripts/mutate`` prints it::

    equivalent: Both branches return 0 for an empty list.
        ttl.py shortest: if len(limits) «> → >=» 0:
"""

from __future__ import annotations

from pathlib import Path

DIRECTORY = Path(__file__).with_name("survivors")
CATEGORIES = {
    "equivalent": "no caller can observe a difference",
    "performance": "changes only timing, batching, caching or memory use",
    "text": "changes only a log entry or the wording of a message",
}


def read(target: str) -> dict[str, str]:
    """Return the category of each recorded mutant of ``target``, by its key."""
    path = DIRECTORY / f"{target}.txt"
    categories, category = {}, None
    for number, line in enumerate(path.read_text().splitlines() if path.exists() else [], 1):
        if line.startswith(" ") and category:
            categories[line.strip()] = category
        elif line:
            category, _, reason = line.partition(": ")
            if category not in CATEGORIES or not reason:
                raise ValueError(f"{path}:{number}: expected one of {', '.join(CATEGORIES)}, a colon and a reason")
    return categories
