"""Tests for the connection pool: how many connections stay open, and for how long."""

import pytest
from caveau.engines.database.servers.connection_pool import ConnectionPool


class Session:
    closed = False

    def is_closed(self):
        return self.closed

    async def close(self, **_):
        self.closed = True


@pytest.mark.parametrize(
    ("limits", "opened"), [({}, 1), ({"idle": 0}, 3), ({"lifetime": 3600.0}, 1), ({"lifetime": 1e-9}, 3)]
)
async def test_connections_are_reused_within_their_limits(limits, opened):
    connections = []

    async def connect():
        connections.append(Session())
        return connections[-1]

    sessions = ConnectionPool(2, **limits)
    for _ in range(3):
        async with sessions.acquire(connect) as session:
            assert not session.is_closed()
    assert len(connections) == opened
    await sessions.close()
    assert all(session.closed for session in connections)
