"""A rotation that follows an interrupted one, whose recovery waits as it does after a failover."""

from __future__ import annotations

import pytest
from caveau.engines.database.servers import DatabaseFailed
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.server.namespaces.intents import Intents


@pytest.fixture
async def interrupted(databases, monkeypatch):
    """The password of a root rotation whose statement has not arrived."""
    passwords = []

    async def delayed(_, statements, username, credential):
        passwords.append(credential.password)
        raise DatabaseFailed("the connection was lost")

    async def wait(*_):
        pass

    with monkeypatch.context() as patch:
        patch.setattr(PostgreSql, "set_credential", delayed)
        patch.setattr(Intents, "_recover_in_background", wait)
        with pytest.raises(DatabaseFailed):
            await databases("update", "rotate-root/pg")
    return passwords[0]


async def recover(databases):
    databases.server.clock.advance(100)
    await databases.server.reap()
    await databases.settled()


async def test_a_statement_that_arrives_after_two_rotations_is_undone_by_its_recovery(databases, interrupted):
    await databases("update", "rotate-root/pg")
    assert await databases.login(databases.root, interrupted)
    await databases("update", "rotate-root/pg")
    assert not await databases.login(databases.root, interrupted)
    await databases.sql(f"ALTER ROLE {databases.root} PASSWORD '{interrupted}'")
    await recover(databases)
    assert not await databases.login(databases.root, interrupted)
    await databases("update", "reset/pg")


async def test_an_accepted_password_is_replaced(databases, interrupted):
    await databases.sql(f"ALTER ROLE {databases.root} PASSWORD '{interrupted}'")
    await databases("update", "rotate-root/pg")
    await recover(databases)
    assert not await databases.login(databases.root, interrupted)
    await databases("update", "reset/pg")


async def test_a_pending_password_that_cannot_be_set_does_not_block_a_request(databases, interrupted, monkeypatch):
    real = PostgreSql.set_credential

    async def picky(server, statements, username, credential):
        if credential.password == interrupted:
            raise DatabaseFailed("the password is too weak")
        await real(server, statements, username, credential)

    monkeypatch.setattr(PostgreSql, "set_credential", picky)
    await databases("update", "rotate-root/pg")
    await recover(databases)
    assert not await databases.login(databases.root, "first")
    await databases("update", "reset/pg")
