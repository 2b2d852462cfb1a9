"""A running server frees what it has cached for idle clients, but keeps what is expensive to rebuild."""

import asyncio
import gc
import weakref

import pytest
from caveau.common.host import memory
from caveau.framework import recent_cache
from caveau.framework.metrics import INTERVAL
from caveau.server.access.policy import policies
from caveau.server.access.tokens.entry import TokenEntry
from caveau.server.process.supervision import roll_metrics_periodically
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving

pytestmark = pytest.mark.simulated


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr(recent_cache, "_large_caches", weakref.WeakSet())  # those of other tests have other clocks
    monkeypatch.setattr(memory, "tune_gc", lambda owner: None)  # it would freeze the objects of the whole test run
    server = await Server().start()
    task = asyncio.create_task(roll_metrics_periodically(server.core))
    yield server
    task.cancel()
    await asyncio.wait([task])
    await server.seal()


async def pass_time(server, seconds):
    for _ in range(int(seconds / INTERVAL)):
        server.clock.advance(INTERVAL)
        await asyncio.sleep(INTERVAL)


def count_tokens_in_memory(display_name):
    return sum(type(item) is TokenEntry and item.display_name == display_name for item in gc.get_objects())


async def test_tokens_that_are_no_longer_used_are_freed(server):
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": "discard"}})
    tokens = [await server.token(["default"], display_name="idle") for _ in range(100)]
    async with serving(server) as http:

        async def use(token):
            request = f"GET /v1/auth/token/lookup-self HTTP/1.1\r\nHost: x\r\nX-Vault-Token: {token}\r\n\r\n"
            assert (await http.send(request.encode())).status == 200

        for token in [*tokens, server.root]:
            await use(token)
        assert count_tokens_in_memory("token-idle") >= 100
        await pass_time(server, 30)
        assert count_tokens_in_memory("token-idle") == 0
        await use(tokens[0])


async def test_only_small_policies_are_parsed_again_after_a_few_idle_minutes(server, monkeypatch):
    rule = 'path "secret/%d" { capabilities = ["read"] }\n'
    await server.policy("large", "".join(rule % number for number in range(500)))
    for number in range(100):
        await server.policy(f"small-{number}", rule % number)
    await pass_time(server, 180)
    parsed, parse = [], policies.parse_policy

    def spy(name, text, **settings):
        parsed.append(name)
        return parse(name, text, **settings)

    monkeypatch.setattr(policies, "parse_policy", spy)
    for name in ("large", "small-0"):
        await server.call("read", f"sys/policies/acl/{name}")
    assert parsed == ["small-0"]
