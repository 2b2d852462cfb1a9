"""Fixtures for the cluster tests, in which nodes communicate over real connections."""

import pytest
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.storage.raft.cluster import all_disconnected as all_disconnected


@pytest.fixture
async def two():
    """A two-node cluster whose first node is active."""
    async with cluster() as nodes:
        yield nodes
