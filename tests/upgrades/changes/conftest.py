from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.released import python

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


@pytest.fixture
def settings():
    """The settings of a webhook whose receiver rejects connections, so that its events stay pending."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield {"url": f"http://127.0.0.1:{reserved.getsockname()[1]}/", "event_types": ["kv-v2/data-write"]}
