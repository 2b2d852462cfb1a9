from __future__ import annotations

from pathlib import Path

import pytest
from caveau.tests.released import RELEASES, unpack


@pytest.fixture(scope="session")
def releases(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """The directory of each previous release, by its name."""
    directories = {release: tmp_path_factory.mktemp(f"release-{release}") for release in RELEASES}
    for release, directory in directories.items():
        unpack(directory, release)
    return directories
