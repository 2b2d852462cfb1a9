from __future__ import annotations

from collections.abc import Iterator

import pytest
from caveau.tests.peers import caveau_server
from caveau.tests.released import python

from .comparison import CURRENT, Api, Release


@pytest.fixture
def release(request: pytest.FixtureRequest) -> Release:
    """The release under test. See ``compared_with``."""
    if request.param == CURRENT:
        return Release(CURRENT)
    return Release(request.param, tuple(python(request.getfixturevalue("releases")[request.param])))


@pytest.fixture
def api(release: Release) -> Iterator[Api]:
    """A new dev server of the release under test."""
    with caveau_server(program=release.command) as server:
        yield Api(server)
