from pathlib import Path

import pytest
from caveau.tests.support.released import RELEASES, installed


@pytest.fixture(scope="session")
def releases() -> dict[str, Path]:
    """The directory of each previous release, by its name."""
    return {release: installed(release) for release in RELEASES}
