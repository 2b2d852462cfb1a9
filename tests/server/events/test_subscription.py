"""A subscription authorizes each event before it applies its filter, and again when it sends the event."""

from dataclasses import replace

import pytest
from caveau.server.events import subscription
from caveau.server.events.subscription import path_names
from caveau.server.namespaces.events import Event

OWN_FOLDER = """
path "sys/events/subscribe/*" { capabilities = ["read"] }
path "mine/*" { capabilities = ["list", "subscribe"] subscribe_event_types = ["*"] }
"""


@pytest.fixture
async def subscribe(server, monkeypatch):
    """A function that returns an open stream, and the token that it uses."""
    monkeypatch.setattr(subscription, "_TOKEN_CHECK_INTERVAL_SECONDS", 0.001)
    await server.policy("own", OWN_FOLDER)

    async def start(**options):
        token = await server.token(["own"])
        stream = (await server.call("read", "sys/events/subscribe/*", {"json": "true", **options}, token)).stream
        assert await anext(stream) == b""
        return stream, token

    return start


async def offer(server, *paths, namespace=""):
    (subscriber,) = server.core.namespaces.events.subscriptions
    for path in paths:
        await subscriber.offer(Event("1", "a/b", namespace, path, {"data_path": path}, path.encode()))


async def test_a_queued_event_is_dropped_if_its_permission_or_the_token_is_gone(server, subscribe):
    stream, token = await subscribe()
    await offer(server, "mine/a", "mine/b", "mine/c")
    assert await anext(stream) == b"mine/a"
    await server.policy("own", OWN_FOLDER.replace("mine/*", "mine/c"))
    assert await anext(stream) == b""
    await server.call("update", "auth/token/revoke", {"token": token})
    assert [line async for line in stream] == []


async def test_a_subscription_is_closed_if_the_policies_no_longer_allow_it(server, subscribe):
    stream, _ = await subscribe()
    await server.policy("own", OWN_FOLDER.replace("read", "deny"))
    await offer(server, "mine/a")
    assert [line async for line in stream] == []


async def test_an_event_closes_the_subscription_of_a_disabled_user(server, subscribe):
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    await server.call("update", "auth/people/users/ann", {"password": "x", "token_policies": ["own"]})
    auth = (await server.call("update", "auth/people/login/ann", {"password": "x"}, "")).auth
    stream = (await server.call("read", "sys/events/subscribe/*", {"json": "true"}, auth["client_token"])).stream
    assert await anext(stream) == b""
    await server.call("update", f"identity/entity/id/{auth['entity_id']}", {"disabled": True})
    await offer(server, "mine/a")
    assert [line async for line in stream] == []


async def test_hidden_events_neither_wake_nor_overflow_a_subscription(server, subscribe):
    stream, _ = await subscribe(filter='data_path matches "bonus"', namespaces="*")
    await offer(server, *["hr/bonus"] * 1001)
    await offer(server, "mine/bonus", namespace="gone/")
    await offer(server, "mine/other", "mine/bonus")
    assert await anext(stream) == b"mine/bonus"


async def test_a_client_that_is_too_slow_is_disconnected(server, subscribe):
    stream, _ = await subscribe()
    await offer(server, *["mine/a"] * 1001)
    assert [line async for line in stream] == []


async def test_an_event_of_a_namespace_that_is_being_deleted_has_no_names(server):
    await server.call("update", "sys/namespaces/team")
    await server.seal()
    await server.unseal()
    namespaces = server.core.namespaces
    namespaces.tree.register(replace(namespaces.tree.by_path("team/"), tainted=True))
    assert await path_names(namespaces.root, Event("1", "a/b", "team/", "sys/policies/acl/A", {}, b"")) == ()
