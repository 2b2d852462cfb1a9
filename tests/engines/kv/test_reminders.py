"""Tests for reminder events about secrets with an ``expires`` date in their custom metadata."""

import asyncio
from datetime import UTC, datetime

import orjson
import pytest
from caveau.tests.server.harness import Server

DAY = 86400


class Subscriber:
    def __init__(self) -> None:
        self.seen: list[tuple[str, str]] = []

    async def offer(self, event) -> None:
        if event.type == "kv-v2/expires":
            details = orjson.loads(event.text)["data"]["event"]["metadata"]
            self.seen.append((details["data_path"], details["days"]))

    def abort(self, why: str = "") -> None: ...


@pytest.fixture
async def server():
    server = await Server().start(("kv-v2",))
    yield server
    await server.core.stop()


@pytest.fixture
def reminders(server) -> list[tuple[str, str]]:
    subscriber = Subscriber()
    server.tenant.namespaces.events.subscriptions.add(subscriber)
    return subscriber.seen


async def set_expiry(server, days: int, path: str = "app") -> list[str]:
    """Set a secret's ``expires`` date to ``days`` from now, and return the warnings."""
    date = datetime.fromtimestamp(server.clock.time() + days * DAY, UTC).isoformat()
    metadata = {"custom_metadata": {"expires": date}}
    return (await server.call("update", f"kv-v2/metadata/{path}", metadata)).warnings


async def pass_days(server, days: int) -> None:
    for _ in range(days):
        server.clock.advance(DAY)
        await server.reap()
        await asyncio.sleep(0)  # events are distributed in a separate task


async def test_reminders_come_before_and_at_the_date(server, reminders):
    await set_expiry(server, 40)
    await pass_days(server, 45)
    assert reminders == [("kv-v2/data/app", days) for days in ("30", "7", "1", "0")]


async def test_only_the_last_date_counts(server, reminders):
    await set_expiry(server, 10)
    await set_expiry(server, 20)
    await pass_days(server, 12)
    assert reminders == []
    await server.call("delete", "kv-v2/metadata/app")
    await pass_days(server, 12)
    assert reminders == []


async def test_a_moved_secret_keeps_its_reminders(server, reminders):
    await set_expiry(server, 10)
    await server.call("update", "sys/move", {"from": "kv-v2/app", "to": "kv-v2/team/web"})
    await pass_days(server, 12)
    assert reminders == [("kv-v2/data/team/web", days) for days in ("7", "1", "0")]


async def test_invalid_date_gets_a_warning(server):
    response = await server.call("update", "kv-v2/metadata/app", {"custom_metadata": {"expires": "next summer"}})
    assert "not a date" in response.warnings[0]
    assert not await set_expiry(server, 10)
