"""A rotation that follows an interrupted one, whose recovery waits as it does after a failover."""

import pytest
from caveau.engines.database.account import DatabaseAccount
from caveau.engines.database.servers import DatabaseFailed
from caveau.engines.database.servers.postgresql import PostgreSql
from caveau.server.namespaces.intents import Intents
from caveau.tests.server.harness import Server
from caveau.tests.server.leaking import finishing_cases, lock_down, pending_cases, rotate_across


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


SETTER = DatabaseAccount, "set_password"


@pytest.fixture
async def user(databases):
    """The user of the static role ``app``."""
    name = f"{databases.root}app"
    await databases.sql(f"CREATE ROLE {name} LOGIN; GRANT {name} TO {databases.root} WITH ADMIN OPTION")
    await databases("update", "static-roles/app", db_name="pg", username=name, rotation_period="24h")
    return name


@pending_cases
@finishing_cases
async def test_a_root_password_from_before_a_lockdown_does_not_stay(databases, has_arrived, is_repeated):
    leaked = await rotate_across(
        lock_down, databases.server, "database/rotate-root/pg", SETTER, has_arrived=has_arrived, is_repeated=is_repeated
    )
    assert not await databases.login(databases.root, leaked)
    assert not await databases.login(databases.root, "first")
    await databases("update", "reset/pg")


@pending_cases
@finishing_cases
async def test_a_static_password_from_before_a_lockdown_does_not_stay(databases, user, has_arrived, is_repeated):
    leaked = await rotate_across(
        lock_down, databases.server, "database/rotate-role/app", SETTER, has_arrived=has_arrived,
        is_repeated=is_repeated,
    )  # fmt: skip
    assert not await databases.login(user, leaked)
    assert await databases.works("app")


@finishing_cases
async def test_a_password_from_after_a_lockdown_is_reused(databases, user, is_repeated):
    await lock_down(databases.server)
    pending = await rotate_across(
        Server.reap, databases.server, "database/rotate-role/app", SETTER, is_repeated=is_repeated
    )
    assert await databases.login(user, pending)


@finishing_cases
@pytest.mark.parametrize(("length", "rule", "is_reused"), [
    (20, 'charset = "abc"', True),
    (21, 'charset = "ab"', False),
    (20, 'charset = "xy"', False),
    (20, 'charset = "ab" } rule "charset" { charset = "1" min-chars = 1', False),
])  # fmt: skip
async def test_a_pending_password_must_follow_a_changed_policy(databases, user, is_repeated, length, rule, is_reused):
    async def write_policy(server, length=length, rule=rule):
        policy = f'length = {length} rule "charset" {{ {rule} }}'
        await server.call("update", "sys/policies/password/app", {"policy": policy})

    await write_policy(databases.server, 20, 'charset = "ab"')
    await databases.configure(password_policy="app")
    pending = await rotate_across(
        write_policy, databases.server, "database/rotate-role/app", SETTER, is_repeated=is_repeated
    )
    assert await databases.login(user, pending) == is_reused
    assert await databases.works("app")
