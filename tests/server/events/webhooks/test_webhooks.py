"""Webhooks post the events that their owner may see, and retry until they are delivered."""

import pytest
from caveau.common.clock import parse_rfc3339
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.server.events.webhooks.webhook import Webhook
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.events.webhooks.conftest import HOOK, wait_for_pending, write, write_and_fail_delivery
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.waiting import eventually

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
POLICY = """
path "sys/events/webhooks/*" { capabilities = ["create", "update", "read"] }
path "sys/events/subscribe/kv*" { capabilities = ["read"] }
path "kv-v2/data/mine/*" { capabilities = ["list", "subscribe"] subscribe_event_types = ["kv-v2/data-*"] }
"""


def test_the_signature_is_that_of_the_specification():
    """This is the published example of the Standard Webhooks specification."""
    webhook = Webhook(url="https://example.com", event_types=("*",), secret=SECRET)
    headers = webhook.headers("msg_p5jXN8AQM9LWM0D4loKWxJek", 1614265330, b'{"test": 2432232314}')
    assert headers["webhook-signature"] == "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="


async def test_events_are_posted_in_their_order_with_a_signature(server, receiver):
    created = await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv-v2/data-write"})
    assert "others on the network" in created.warnings[0]
    await write(server, "a", "b", "c")
    await server.call("delete", "kv-v2/data/a")
    first = await receiver.next()
    assert await receiver.paths(2) == ["kv-v2/data/b", "kv-v2/data/c"]
    assert first.event["event"]["metadata"]["path"] == "kv-v2/data/a"
    assert first.headers["Content-Type"] == "application/json"
    id_, time = first.headers["webhook-id"], int(first.headers["webhook-timestamp"])
    assert (id_, time) == (first.event["event"]["id"], int(server.clock.time()))
    signed = Webhook(secret=created.data["secret"]).headers(id_, time, first.body)
    assert first.headers["webhook-signature"] == signed["webhook-signature"]

    async def done():
        return (await server.call("read", HOOK)).data["pending"] == 0

    await eventually(done)
    hook = (await server.call("read", HOOK)).data
    assert "secret" not in hook
    assert hook["last_success"] > hook["last_failure"] == hook["last_error"] == ""
    assert (await server.call("list", "sys/events/webhooks")).data == {"keys": ["chat"]}
    assert receiver.posted.empty()


async def test_a_negative_limit_lists_all_as_in_other_lists(server, receiver):
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"})
    assert (await server.call("list", "sys/events/webhooks", {"limit": -1})).data == {"keys": ["chat"]}


async def test_a_failed_delivery_is_retried_and_blocks_nothing_else(server, receiver):
    receiver.statuses = [500]
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*", "secret": SECRET})
    await write(server, "a", "b")
    assert await receiver.paths(2) == ["kv-v2/data/a", "kv-v2/data/b"]

    async def is_pending():
        hook = (await server.call("read", HOOK)).data
        return hook["pending"] == 1 and hook["last_success"] and hook["last_failure"]

    await eventually(is_pending)
    receiver.statuses = [503]
    server.clock.advance(6)
    retry = await receiver.next()
    assert retry.event["event"]["metadata"]["path"] == "kv-v2/data/a"
    assert int(retry.headers["webhook-timestamp"]) == int(server.clock.time())

    async def failed():
        return "503" in (await server.call("read", HOOK)).data["last_error"]

    await eventually(failed)
    server.clock.advance(90_000)  # more than a day

    async def lost():
        hook = (await server.call("read", HOOK)).data
        return (hook["pending"], hook["lost"]) == (0, 1)

    await eventually(lost)
    assert receiver.posted.empty()


async def test_no_event_is_lost_when_the_server_is_sealed(server, receiver):
    receiver.down = True
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*", "secret": SECRET})
    await write(server, *"abc")
    await server.seal()
    receiver.down = False
    await server.unseal()
    assert sorted(await receiver.paths(3)) == ["kv-v2/data/a", "kv-v2/data/b", "kv-v2/data/c"]


async def test_only_what_the_owner_may_see_is_posted(server, receiver):
    await server.policy("mine", POLICY)
    token = await server.token(["mine"])
    with pytest.raises(PermissionDenied):
        await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*,lease/*"}, token)
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, token)
    await server.call("update", "auth/token/revoke", {"token": token})
    await write(server, "other", "mine/a")
    await server.call("update", "kv-v2/metadata/mine/a", {"max_versions": 3})
    await write(server, "mine/b")
    assert await receiver.paths(2) == ["kv-v2/data/mine/a", "kv-v2/data/mine/b"]
    await server.policy("mine", 'path "x" { capabilities = ["read"] }')
    # The root token owns this webhook.
    await server.call("update", "sys/events/webhooks/all", {"url": receiver.url, "event_types": "kv*"})
    await write(server, "mine/c", "d")
    assert await receiver.paths(2) == ["kv-v2/data/mine/c", "kv-v2/data/d"]
    assert (await server.call("read", HOOK)).data["pending"] == 0
    assert receiver.posted.empty()


async def test_namespaces_have_webhooks_of_their_own(server, receiver):
    for name in ("a", "c"):
        await server.call("update", f"sys/namespaces/{name}")
        await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"}, namespace=f"{name}/")
    hook = {"url": receiver.url, "event_types": "kv*", "filter": 'data_path != "kv-v2/data/x"'}
    await server.call("update", HOOK, hook, namespace="a/")
    for namespace in ("", "a/", "c/"):
        await write(server, "x", "y", namespace=namespace)
    assert (await receiver.next()).event["namespace"] == "a/"
    with pytest.raises(NotFound):
        await server.call("read", HOOK)
    await server.call("delete", "sys/namespaces/a")
    await server.call("update", HOOK, hook | {"namespaces": "*"})
    await write(server, "y", namespace="c/")
    assert (await receiver.next()).event["namespace"] == "c/"
    assert receiver.posted.empty()


async def test_a_410_response_disables_the_webhook(server, receiver, caplog):
    receiver.statuses = [410]
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"})
    await write(server, "a")
    await receiver.next()

    async def disabled():
        return not (await server.call("read", HOOK)).data["enabled"]

    await eventually(disabled)
    assert "was disabled" in caplog.text
    assert not server.tenant.namespaces.events.subscriptions
    await write(server, "b")
    await server.call("update", HOOK, {"enabled": True})
    assert await receiver.paths(1) == ["kv-v2/data/a"]
    await server.call("delete", HOOK)

    async def cleared():
        return not await server.keys_stored("core/webhooks/")

    await eventually(cleared)


async def test_the_queue_is_bounded(server, monkeypatch, caplog):
    monkeypatch.setattr("caveau.server.events.webhooks.webhooks.MAX_PENDING_EVENTS", 3)
    await server.call("update", HOOK, {"url": f"http://{REFUSING_ADDRESS}/", "event_types": "kv*"})
    await write(server, *"abcde")

    async def full():
        hook = (await server.call("read", HOOK)).data
        return (hook["pending"], hook["lost"]) == (3, 2)

    await eventually(full)
    assert caplog.text.count("is dropping events") == 1


async def test_a_full_queue_loses_only_the_events_that_the_owner_may_see_and_has_selected(server, monkeypatch):
    monkeypatch.setattr("caveau.server.events.webhooks.webhooks.MAX_PENDING_EVENTS", 1)
    await server.policy("mine", POLICY)
    settings = {"url": f"http://{REFUSING_ADDRESS}/", "event_types": "kv*", "filter": 'data_path matches "bonus"'}
    await server.call("update", HOOK, settings, await server.token(["mine"]))
    delivery = server.core.webhooks.delivery(server.tenant.namespace, "chat")

    async def is_stored():
        await server.core.namespaces.events.wait_until_distributed()
        return not delivery.unstored

    for name, lost in (("mine/bonus", 0), ("hr/bonus", 0), ("mine/other", 0), ("mine/bonus", 1)):
        await write(server, name)
        await eventually(is_stored)
        assert (await server.call("read", HOOK)).data["lost"] == lost


@pytest.mark.parametrize(
    ("wrong", "problem"),
    [
        ({"url": "example.com"}, "not a URL"),
        ({"url": "https://ann:pw@example.com"}, "user name"),
        ({"event_types": []}, "event_types must have"),
        ({"filter": "password == x"}, "is not a selector"),
        ({"secret": "whsec_c2hvcnQ="}, "24 to 64 random bytes"),
        ({"secret": "hunter2"}, "24 to 64 random bytes"),
        ({"namespaces": ["a"] * 101}, "more than 100"),
    ],
)
async def test_invalid_settings_are_rejected(server, wrong, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", HOOK, {"url": "https://example.com", "event_types": "x", "enabled": False} | wrong)


async def test_only_the_active_node_posts(receiver):
    async with cluster() as two:
        active, standby = two.nodes
        await standby.ask("POST", HOOK, {"url": receiver.url, "event_types": "kv*"})
        await active.ask("POST", "kv-v2/data/a", {"data": {}})
        assert await receiver.paths(1) == ["kv-v2/data/a"]
        assert standby.core.webhooks is None


@pytest.mark.parametrize(("retry_after", "pause"), [("3600", 3600), ("86400", 8 * 3600)])
async def test_retry_after_delays_only_its_own_event(server, receiver, retry_after, pause):
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"})
    receiver.retry_after = retry_after
    await write_and_fail_delivery(server, receiver, "a")
    receiver.down = False
    await write(server, "b")
    assert await receiver.paths(1) == ["kv-v2/data/b"]
    await wait_for_pending(server, 1)
    assert parse_rfc3339((await server.call("read", HOOK)).data["next_attempt"]) > server.clock.time() + 3500
    server.clock.advance(pause + 1)
    assert await receiver.paths(1) == ["kv-v2/data/a"]
