"""Pending events go only to the URL that they were queued for, and only while the owner may see them. The audit log
shows who receives events.
"""

import json

import pytest
from caveau.server.events.webhooks.webhook import Webhook
from caveau.tests.server.audit.conftest import AuditedServer
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.events.webhooks.conftest import HOOK, wait_for_pending, write, write_and_fail_delivery
from caveau.tests.server.snapshots.snapshotting import on_disk, restore, save
from caveau.tests.support.waiting import eventually

SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
POLICY = """
path "sys/events/webhooks/*" { capabilities = ["create", "update", "read"] }
path "sys/events/subscribe/kv*" { capabilities = ["read"] }
path "kv-v2/data/*" { capabilities = ["list", "subscribe"] subscribe_event_types = ["kv-v2/data-*"] }
"""
CHANGES = {
    "url": {"url": "moved"},
    "filter": {"filter": 'data_path != "kv-v2/data/old"'},
    "event_types": {"event_types": "kv-v2/data-delete,kv-v2/data-patch"},
}


async def queue_events(server, receiver, *names):
    """Create a webhook and queue events for it while its receiver is down. Return the owner's token."""
    await server.policy("user", POLICY)
    token = await server.token(["user"])
    hook = {"url": receiver.url, "event_types": "kv*", "secret": SECRET}
    await server.call("update", HOOK, hook, token)
    await write_and_fail_delivery(server, receiver, *names)
    return token


async def restart(server):
    """Restart the server."""
    await server.seal()
    await server.unseal()


@pytest.mark.parametrize("setting", CHANGES)
@pytest.mark.parametrize("restarts", [False, True])
async def test_pending_events_are_not_posted_after_a_change(server, receiver, setting, restarts):
    token = await queue_events(server, receiver, "old")
    change = CHANGES[setting]
    if setting == "url":
        change = {"url": receiver.url.replace("events", "moved")}
    response = await server.call("update", HOOK, change, token)
    assert ("were deleted: 1" in response.warnings[0]) == (setting == "url")
    receiver.down = False
    if restarts:
        await restart(server)
    server.clock.advance(60)
    await wait_for_pending(server, 0)
    await write(server, "new")
    await server.call("patch", "kv-v2/data/new", {"data": {}})
    posted = await receiver.next()
    assert posted.event["event"]["metadata"]["data_path"] == "kv-v2/data/new"


async def test_an_old_url_gets_nothing_more_when_it_is_back(server, receiver):
    token = await queue_events(server, receiver, "a")
    for path in ("moved", "events"):
        await server.call("update", HOOK, {"url": receiver.url.replace("events", path)}, token)
        assert (await server.call("read", HOOK)).data["pending"] == 0
        await write_and_fail_delivery(server, receiver, path)
    receiver.down = False
    await restart(server)
    assert await receiver.paths(1) == ["kv-v2/data/events"]
    await wait_for_pending(server, 0)
    assert receiver.posted.empty()


@pytest.mark.parametrize("restarts", [False, True])
async def test_pending_events_are_not_posted_if_the_owner_may_no_longer_see_them(server, receiver, restarts):
    await queue_events(server, receiver, "a", "b")
    await server.policy("user", f'{POLICY} path "kv-v2/data/a" {{ capabilities = ["deny"] }}')
    receiver.down = False
    if restarts:
        await restart(server)
    server.clock.advance(60)
    assert await receiver.paths(1) == ["kv-v2/data/b"]
    await wait_for_pending(server, 0)
    assert receiver.posted.empty()


async def test_pending_events_are_signed_with_the_new_secret(server, receiver):
    token = await queue_events(server, receiver, "a")
    receiver.down = False
    new = "whsec_" + "A" * 32
    await server.call("update", HOOK, {"secret": new}, token)
    posted = await receiver.next()
    id_, time = posted.headers["webhook-id"], int(posted.headers["webhook-timestamp"])
    signed = Webhook(secret=new).headers(id_, time, posted.body)
    assert posted.headers["webhook-signature"] == signed["webhook-signature"]


async def test_a_disabled_webhook_keeps_the_pending_events_for_its_url(server, receiver):
    token = await queue_events(server, receiver, "a")
    await server.call("update", HOOK, {"enabled": False}, token)
    receiver.down = False
    server.clock.advance(60)
    await write(server, "b")
    assert (await server.call("read", HOOK)).data["pending"] == 1
    await server.call("update", HOOK, {"enabled": True}, token)
    assert await receiver.paths(1) == ["kv-v2/data/a"]
    await server.call("update", HOOK, {"enabled": False}, token)
    await server.call("update", HOOK, {"enabled": True, "url": receiver.url.replace("events", "moved")}, token)
    await write(server, "c")
    assert await receiver.paths(1) == ["kv-v2/data/c"]


async def test_nothing_is_posted_for_a_deleted_namespace(server, receiver):
    receiver.down = True
    await server.call("update", "sys/namespaces/a")
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"}, namespace="a/")
    for namespace in ("a/", ""):
        await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, namespace=namespace)
        await write(server, "x", namespace=namespace)
    await eventually(lambda: _has_rejected(receiver, 2))
    await server.call("delete", "sys/namespaces/a")
    receiver.down = False
    server.clock.advance(60)
    posted = await receiver.next()
    assert "namespace" not in posted.event
    await wait_for_pending(server, 0)
    assert receiver.posted.empty()


async def test_a_deleted_namespace_leaves_no_webhook_behind(server, receiver):
    receiver.down = True
    await server.call("update", "sys/namespaces/a")
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"}, namespace="a/")
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, namespace="a/")
    await write(server, "x", namespace="a/")
    await server.call("delete", "sys/namespaces/a")

    async def clean():
        return not await server.keys_stored("core/webhooks/")

    await eventually(clean)
    # Otherwise, events would be created without any subscriber.
    assert not server.tenant.namespaces.events.subscriptions


async def _has_rejected(receiver, count):
    return receiver.refused == count


async def test_a_restored_snapshot_has_the_receiver_of_its_events(receiver, tmp_path):
    async with on_disk("sqlite", tmp_path) as server:
        token = await queue_events(server, receiver, "before")
        snapshot = await save(server)
        moved = receiver.url.replace("events", "moved")
        await server.call("update", HOOK, {"url": moved}, token)
        await write_and_fail_delivery(server, receiver, "after")
        receiver.down = False
        await restore(server, snapshot)
        assert await receiver.paths(1) == ["kv-v2/data/before"]
        assert (await server.call("read", HOOK)).data["url"] == receiver.url
        await wait_for_pending(server, 0)
        assert receiver.posted.empty()


async def test_the_next_leader_posts_only_events_queued_for_the_current_url(receiver):
    async with cluster() as two:
        first, second = two.nodes
        token = await queue_events(first, receiver, "a")
        await first.call("update", HOOK, {"url": receiver.url.replace("events", "moved")}, token)
        await write_and_fail_delivery(first, receiver, "b")
        receiver.down = False
        two.set_leader(1)
        await two.wait_until_settled()
        assert await receiver.paths(1) == ["kv-v2/data/b"]
        await wait_for_pending(second, 0)
        assert receiver.posted.empty()


async def test_a_webhook_stored_by_an_older_version_keeps_working(server, receiver):
    """Both entries are in the format that commit 8a6bddb wrote, apart from the URL."""
    await server.policy("mine", POLICY)
    id_, event = "CvtgK5NzFZop", "3e831785-07e6-4b4f-ad09-8dc36a9eecf7"
    hook = (
        f'{{"url":"{receiver.url}","event_types":["kv-v2/data-*"],"filter":"operation != \\"x\\"","namespaces":[],'
        '"secret":"whsec_2a+zoB47/ZcXNKwH3Wc1cHOlNcxm2tQtm5d2f58NECQ=","enabled":true,"id":"CvtgK5NzFZop","home":"",'
        '"policies":["default","mine"],"entity_id":""}'
    )
    body = (
        '{"id":"3e831785-07e6-4b4f-ad09-8dc36a9eecf7","source":"vault://vm","specversion":"1.0","type":"*","data":'
        '{"event":{"id":"3e831785-07e6-4b4f-ad09-8dc36a9eecf7","metadata":{"current_version":"1","oldest_version":"0",'
        '"data_path":"kv-v2/data/mine/a","modified":"true","operation":"data-write","path":"kv-v2/data/mine/a"}},'
        '"event_type":"kv-v2/data-write","plugin_info":{"mount_class":"secret","mount_accessor":"kv_21b954d2",'
        '"mount_path":"kv-v2/","plugin":"kv"}},"datacontentype":"application/cloudevents","time":"2025-06-15T15:06:40Z"}'
    )

    async def store(txn):
        txn.put("core/webhooks/config/root/chat", hook.encode())
        txn.put(f"core/webhooks/events/{id_}/{int(server.clock.time() * 1000)}.000001.{event}", body.encode())

    await server.tenant.store.run(store)
    await restart(server)
    old = await receiver.next()
    assert (old.headers["webhook-id"], old.body.decode()) == (event, body)
    assert (await server.call("read", HOOK)).data["owner"]["policies"] == ("default", "mine")
    await write(server, "mine/b")
    assert await receiver.paths(1) == ["kv-v2/data/mine/b"]
    await server.call("update", HOOK, {"take_over": True})
    stored = await server.tenant.store.get("core/webhooks/config/root/chat")
    assert json.loads(stored).keys() == json.loads(hook).keys()  # Older nodes in a cluster reject unknown fields.


async def test_the_audit_log_shows_who_gets_events_and_what_fails(server, receiver):
    audited = AuditedServer(server)
    await audited.enable()
    receiver.statuses = [500, 500]
    await server.policy("user", POLICY)
    token = await server.token(["user"])
    hook = {"url": f"{receiver.url}?key=hunter2", "event_types": "kv-v2/data-*"}
    await server.call("update", HOOK, hook, token)
    await write(server, "a", "b", "c")
    await receiver.paths(3)
    server.clock.advance(10)
    await receiver.paths(2)
    await wait_for_pending(server, 0)
    entries = [entry for entry in audited.entries() if entry["request"]["path"].startswith("sys/events/subscribe/")]
    assert [entry["type"] for entry in entries] == ["request", "response"] * 3
    metadata = {"webhook": HOOK, "receiver": receiver.url.removesuffix("/events")}
    failing = {**metadata, "failure": "the receiver returned status 500"}
    assert [entry["auth"]["metadata"] for entry in entries[::2]] == [metadata, failing, metadata]
    for entry in entries:
        assert entry["auth"]["policies"] == ["default", "user"]
        assert entry["auth"]["policy_results"]["rule"] == "sys/events/subscribe/kv*"
        assert (entry["request"]["operation"], entry["request"]["path"]) == (
            "read",
            "sys/events/subscribe/kv-v2/data-*",
        )
    assert "hunter2" not in audited.text()


async def test_nothing_is_posted_that_the_audit_log_cannot_show(server, receiver):
    audited = AuditedServer(server)
    await audited.enable()
    await queue_events(server, receiver, "a")
    receiver.down, audited.memory.error = False, OSError("the disk is full")
    server.clock.advance(10)
    delivery = server.core.webhooks.delivery(server.tenant.namespace, "chat")

    async def failed():
        return "disk is full" in delivery.describe()["last_error"]

    await eventually(failed)
    assert receiver.posted.empty()
    audited.memory.error = None
    server.clock.advance(100)
    assert await receiver.paths(1) == ["kv-v2/data/a"]
