"""The only ways in which the current commit may be incompatible with a previous release.

A change belongs here only if it closes a security hole or corrects a wrong result. That Vault behaves differently is
not a reason. Describe each new change in CHANGELOG.md, and give it two tests next to its subject.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from caveau.tests.support.released import V0_10


@dataclass(frozen=True, slots=True)
class Accepted:
    """``pattern`` is searched in the description of a regression. ``releases`` are those that behaved differently."""

    reason: str
    pattern: str
    releases: tuple[str, ...] = ("8a6bddb",)


class SecurityFix(Accepted): ...


class CorrectedResult(Accepted): ...


class ReleasesDiffer(Accepted):
    """Two releases contradict each other, and the later one is kept. No new entry can be of this kind."""


RESPONSES = (
    SecurityFix(
        "anyone could start or cancel generate-root and a rekey; the later steps of these cases need their results",
        r"seal: (new unseal keys|a new root token)[^:]*: (anon|new) .* => fails with 40[03]",
        (V0_10,),
    ),
    SecurityFix(
        "a host key without principals was certified for every host of the role's domains",
        r'POST \$ssh/sign/r .*"cert_type": "host"\} => fails with 400 .*no principals specified',
        (V0_10,),
    ),
    SecurityFix(
        "the tokens of a deleted entity were kept, and so were their leases",
        r'identity: what a login gets: POST auth/token/lookup \{"token": "\$t"\} => fails with 403',
        (V0_10,),
    ),
)
CONFIGURATIONS: tuple[Accepted, ...] = ()
PYTHON_API = (
    CorrectedResult("a route without a template silently declared nothing", r" now requires template$", ("c20ecf6a",)),
    CorrectedResult(
        "the fixture's isolation depended on the selected tests; only pytest passes its arguments",
        r"testing\.plugin\.caveau no longer takes request$",
        ("a2eddce7",),
    ),
    ReleasesDiffer(
        "c20ecf6a inserted a field before the last ones, which are passed as keywords",
        r"\.(Auth no longer takes (group_aliases|internal)|Response no longer takes stream) at position",
    ),
)


def unexplained(release: str, regressions: Iterable[str], accepted: Sequence[Accepted]) -> list[str]:
    """Return the regressions since ``release`` that no entry accepts, and the entries that accept none."""
    entries = [entry for entry in accepted if release in entry.releases]
    problems, used = [], set()
    for regression in regressions:
        matching = {entry for entry in entries if re.search(entry.pattern, regression)}
        used |= matching
        if not matching:
            problems.append(f"since {release}: {regression}")
    return problems + [f"unused for {release}: {entry}" for entry in entries if entry not in used]
