"""Decides in which tier a test runs, from the recorded cost of its file and from what ``tiers.toml`` requires."""

import enum
import tomllib
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

import pytest
from caveau.tests.docs.security_tests import THREATS
from caveau.tests.kernel.declaration import MEASURED_TESTS, ROOT, counts_for_coverage

from .costs import Cost

SETTINGS = tomllib.loads(Path(__file__).with_name("tiers.toml").read_text())


class Tier(enum.StrEnum):
    """Each test is in exactly one tier. CI runs the first two, and a release all three."""

    QUICK = "quick"
    CI = "ci"
    RELEASE = "release"


def all_test_files() -> list[str]:
    """Return the path of each test file, from the repository's root."""
    return sorted(path.relative_to(ROOT).as_posix() for path in ROOT.glob("tests/**/test_*.py"))


def file_of(test_id: str) -> str:
    return test_id.partition("::")[0]


def needs_peer_or_real_time(test: pytest.Item) -> bool:
    return any(marker.name in ("peer", "timing") for marker in test.iter_markers())


def names_of(test_id: str) -> set[str]:
    """Return the names that select a test: its ID, that of its function, and its file."""
    return {test_id, test_id.partition("[")[0], file_of(test_id)}


def tiers_by_cost(files: Iterable[str], costs: Mapping[str, Cost], settings: Mapping[str, Any]) -> dict[str, Tier]:
    """Return the tier of each file. The limits are per function, so that a file stays in its tier as it grows."""
    tiers = {}
    self_contained: defaultdict[PurePosixPath, list[str]] = defaultdict(list)
    for file in files:
        if (cost := costs.get(file)) is None:
            tiers[file] = Tier.CI
        elif cost.seconds_per_function > settings["ci"]["max_seconds_per_function"]:
            tiers[file] = Tier.RELEASE
        elif cost.needs_peer_or_real_time:
            tiers[file] = Tier.CI
        else:
            is_quick = cost.seconds_per_function <= settings["quick"]["max_seconds_per_function"]
            tiers[file] = Tier.QUICK if is_quick else Tier.CI
            self_contained[PurePosixPath(file).parent].append(file)
    for candidates in self_contained.values():
        if all(tiers[file] is not Tier.QUICK for file in candidates):
            tiers[min(candidates, key=lambda file: costs[file].seconds)] = Tier.QUICK  # so that every area has one
    return tiers


class Tiers:
    """The tiers of this checkout. ``required`` has the tests and files that are in a tier whatever they cost."""

    def __init__(self, costs: Mapping[str, Cost]) -> None:
        self._by_cost = tiers_by_cost(all_test_files(), costs, SETTINGS)
        guarantees = [guarantee for threat in THREATS for guarantee in threat["guarantee"]]
        in_ci = [*SETTINGS["ci"]["required"], *(test for guarantee in guarantees for test in guarantee["tests"])]
        self.required = {
            Tier.QUICK: {f"tests/{name}" for name in SETTINGS["quick"]["required"]},
            Tier.CI: {f"tests/{name}" for name in in_ci},
            Tier.RELEASE: set(),
        }

    def files(self, tier: Tier) -> set[str]:
        """Return the files that can have a test of ``tier``, so that no other file has to be imported."""
        files = {file for file, its_tier in self._by_cost.items() if its_tier is tier}
        files |= set(map(file_of, self.required[tier]))
        if tier is Tier.CI:
            expensive = (file for file, its_tier in self._by_cost.items() if its_tier is Tier.RELEASE)
            files |= {file for file in expensive if file in MEASURED_TESTS or "advisory(" in (ROOT / file).read_text()}
        return files

    def of(self, test: pytest.Item) -> Tier:
        names, by_cost = names_of(test.nodeid), self._by_cost[file_of(test.nodeid)]
        if by_cost is Tier.QUICK or names & self.required[Tier.QUICK]:
            return Tier.QUICK
        if names & self.required[Tier.CI] or counts_for_coverage(test) or test.get_closest_marker("advisory"):
            return Tier.CI
        return by_cost
