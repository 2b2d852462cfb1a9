"""Tests for root password rotation. The connection must keep working whichever step fails."""

import asyncio

import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.engines.rabbitmq.management import ManagementClient
from caveau.tests.server.leaking import finishing_cases, lock_down, pending_cases, rotate_across


async def test_only_the_server_knows_the_new_password(broker):
    for _ in range(2):
        await broker("update", "rotate-root")
        assert not await broker.login(broker.settings)
        assert await broker.login(await broker("read", "creds/web"))
    assert (await broker.ask("GET", f"users/{broker.root}"))["tags"] == ["administrator"]
    await broker("update", "config/connection", username_template="{{random 20}}")  # without the password
    assert len((await broker("read", "creds/web"))["username"]) == 20


async def test_the_password_changes_on_schedule(broker):
    await broker("update", "config/connection", rotation_period="24h")
    broker.server.clock.advance(86000)
    await broker("update", "config/connection", rotation_period="24h", username_template="{{random 20}}")
    await broker.server.reap()
    assert await broker.login(broker.settings)
    broker.server.clock.advance(500)
    await broker.server.reap()
    assert not await broker.login(broker.settings)
    assert await broker.login(await broker("read", "creds/web"))


@pytest.mark.parametrize("done", [False, True])
async def test_an_interrupted_change_is_completed(broker, monkeypatch, done):
    """``done`` is whether RabbitMQ has already applied the new password."""
    real = ManagementClient.change_password

    async def interrupted(self, *arguments):
        if done:
            await real(self, *arguments)
        monkeypatch.undo()
        raise InvalidRequest("interrupted")

    monkeypatch.setattr(ManagementClient, "change_password", interrupted)
    with pytest.raises(InvalidRequest, match="interrupted"):
        await broker("update", "rotate-root")
    assert await broker.login(await broker("read", "creds/web"))  # before the recovery has finished
    await broker.settled()
    assert not await broker.login(broker.settings)
    assert await broker.login(await broker("read", "creds/web"))


async def test_concurrent_rotations_and_user_creation(broker):
    changes = [broker("update", "rotate-root") for _ in range(3)]
    users = [broker("read", "creds/web") for _ in range(12)]
    assert not [result for result in await asyncio.gather(*changes, *users, return_exceptions=True) if
                isinstance(result, CaveauError)]  # fmt: skip
    await broker.settled()
    assert await broker.login(await broker("read", "creds/web"))


async def test_a_password_that_was_set_in_the_meantime_stays(broker, monkeypatch):
    async def interrupted(*_):
        raise InvalidRequest("interrupted")

    with monkeypatch.context() as patch:
        patch.setattr(ManagementClient, "change_password", interrupted)
        with pytest.raises(InvalidRequest, match="interrupted"):
            await broker("update", "rotate-root")
        await asyncio.to_thread(broker.node.create_admin, broker.root, "second")
        await broker("update", "config/connection", broker.settings | {"password": "second"})
    broker.server.clock.advance(3600)
    await broker.server.reap()
    await broker.settled()
    assert await broker.login(broker.settings | {"password": "second"})
    assert await broker.login(await broker("read", "creds/web"))


@pending_cases
@finishing_cases
async def test_a_password_from_before_a_lockdown_does_not_stay(broker, has_arrived, is_repeated):
    setter = ManagementClient, "change_password"
    leaked = await rotate_across(
        lock_down, broker.server, "rabbitmq/rotate-root", setter, has_arrived=has_arrived, is_repeated=is_repeated
    )
    assert not await broker.login(broker.settings | {"password": leaked})
    assert await broker.login(await broker("read", "creds/web"))
