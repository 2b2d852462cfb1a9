"""Picks a few names that stand for everything in a folder, including secrets that do not exist yet."""

from collections.abc import Iterable, Iterator
from typing import Final

OTHER: Final = "\0"
"""In a sample, stands for any text that no pattern names. No real name contains it."""

Segments = tuple[str, ...]


def rule_segments(pattern: str) -> Segments:
    """Split the path of a rule, with ``OTHER`` in place of its wildcards."""
    text = pattern[:-1] + OTHER if pattern.endswith("*") else pattern
    return tuple(OTHER if segment == "+" else segment for segment in text.split("/"))


def relative_to(patterns: Iterable[Segments], folder: str) -> set[Segments]:
    """Return the rest of each pattern that continues inside of ``folder``, which ends in a slash."""
    rest = set(patterns)
    for segment in folder.split("/")[:-1]:
        rest = {pattern[1:] for pattern in rest if len(pattern) > 1 and pattern[0] in (segment, OTHER)}
    return rest


def sample_names(patterns: Iterable[Segments]) -> Iterator[str]:
    """Yield a secret and a folder for each combination of ``patterns`` that can match a name.

    Overlapping wildcards can have exponentially many combinations, so the caller must limit how many it takes.
    """
    folders = [("", set(patterns))]
    while folders:
        folder, rest = folders.pop()
        tails: dict[str, set[Segments]] = {OTHER: set()}
        for head, *tail in rest:
            tails.setdefault(head, set()).update([tuple(tail)] if tail else ())
        for segment in sorted(tails.keys() - {""}):
            name = folder + segment
            yield from (name, f"{name}/")
            if inner := tails[segment] | tails[OTHER]:
                folders.append((f"{name}/", inner))
            else:  # Two levels, because the rule for "a" also applies to listing "a/".
                yield from (f"{name}/{OTHER}", f"{name}/{OTHER}/{OTHER}")
