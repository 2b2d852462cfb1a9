"""Tests for dynamic credentials, against a real RabbitMQ."""

import asyncio
from urllib.parse import quote

import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import abandoned_leases


async def test_user_has_the_permissions_of_its_role(broker):
    await broker("update", "roles/shop", tags="management, monitoring",
                 vhosts='{"/": {"configure": "", "write": "shop.*", "read": ".*"}}',
                 vhost_topics='{"/": {"amq.topic": {"write": "^orders", "read": ".*"}}}')  # fmt: skip
    response = await broker.server.call("read", "rabbitmq/creds/shop")
    assert response.data["username"].startswith("root-")
    assert await broker.login(response.data)
    user = quote(response.data["username"], safe="")
    assert (await broker.ask("GET", f"users/{user}"))["tags"] == ["management", "monitoring"]
    (permissions,) = await broker.ask("GET", f"users/{user}/permissions")
    assert (permissions["vhost"], permissions["configure"], permissions["write"], permissions["read"]) == (
        "/",
        "",
        "shop.*",
        ".*",
    )
    (topics,) = await broker.ask("GET", f"users/{user}/topic-permissions")
    assert (topics["exchange"], topics["write"], topics["read"]) == ("amq.topic", "^orders", ".*")


async def test_user_is_deleted_when_its_lease_expires(broker):
    await broker("update", "config/lease", ttl="1h", max_ttl="3h")
    response = await broker.server.call("read", "rabbitmq/creds/web")
    lease = {"lease_id": response.lease_id}
    assert response.lease_duration == 3600
    await broker("update", "config/lease", ttl="2h", max_ttl="3h")
    assert (await broker.server.call("update", "sys/leases/renew", lease)).lease_duration == 7200
    await broker("delete", "roles/web")
    with pytest.raises(InvalidRequest, match="'web' no longer exists"):
        await broker.server.call("update", "sys/leases/renew", lease)
    broker.server.clock.advance(7199)
    await broker.server.reap()
    assert await broker.login(response.data)
    broker.server.clock.advance(2)
    await broker.server.reap()
    assert not await broker.login(response.data)


async def test_usernames_are_escaped_in_paths(broker):
    name = f"../users/{broker.root}?x#é%2F"
    await broker("update", "config/connection", username_template=name + "{{random 9}}")
    response = await broker.server.call("read", "rabbitmq/creds/web")
    assert response.data["username"].startswith(name)
    assert response.data["username"] in await broker.users()
    await broker.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert not await broker.login(response.data)
    assert await broker.login(broker.settings)


async def test_an_existing_user_is_neither_taken_nor_removed(broker):
    await broker("update", "config/connection", username_template=broker.root)
    with pytest.raises(InvalidRequest, match="already exists"):
        await broker("read", "creds/web")
    await broker.settled()
    assert await broker.login(broker.settings)


async def test_two_requests_for_the_same_name(broker):
    """Only one gets the user, and the other one leaves it alone."""
    await broker("update", "config/connection", username_template=f"same-{broker.root}")
    results = await asyncio.gather(*(broker("read", "creds/web") for _ in range(2)), return_exceptions=True)
    (creds,) = (result for result in results if not isinstance(result, Exception))
    await broker.settled()
    assert await broker.login(creds)


async def test_unknown_vhost_leaves_no_user(broker):
    before = await broker.users()
    await broker("update", "roles/lost", vhosts={"nowhere": {"read": ".*"}})
    with pytest.raises(InvalidRequest, match="vhost_or_user_not_found"):
        await broker("read", "creds/lost")
    await broker.settled()
    assert await broker.users() == before


async def test_a_user_that_is_gone_counts_as_removed(broker):
    response = await broker.server.call("read", "rabbitmq/creds/web")
    await broker.ask("DELETE", f"users/{response.data['username']}")
    await broker.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})


async def test_lease_is_kept_while_rabbitmq_is_unreachable(broker):
    """A proxy with no RabbitMQ behind it also returns 404, which must not count as a deleted user."""
    response = await broker.server.call("read", "rabbitmq/creds/web")
    lease = {"lease_id": response.lease_id, "sync": True}
    for wrong_uri in (f"http://{REFUSING_ADDRESS}", f"{broker.node.uri}/api"):
        await broker(
            "update", "config/connection", broker.settings | {"connection_uri": wrong_uri}, verify_connection=False
        )
        with pytest.raises(CaveauError, match="RabbitMQ"):
            await broker.server.call("update", "sys/leases/revoke", lease)
    await broker("update", "config/connection", broker.settings)
    await broker.server.call("update", "sys/leases/revoke", lease)
    assert not await broker.login(response.data)


async def test_the_mount_can_be_removed_without_rabbitmq(broker):
    name = (await broker("read", "creds/web"))["username"]
    unreachable = broker.settings | {"connection_uri": f"http://{REFUSING_ADDRESS}", "verify_connection": False}
    await broker("update", "config/connection", unreachable)
    await broker.server.call("update", "sys/leases/revoke-force/rabbitmq")
    await broker.server.call("delete", "sys/mounts/rabbitmq")
    assert "rabbitmq/" not in (await broker.server.call("read", "sys/mounts")).data
    await broker.ask("DELETE", f"users/{name}")


async def test_an_unknown_role_and_a_missing_connection_are_named(broker):
    with pytest.raises(InvalidRequest, match="unknown role: none"):
        await broker("read", "creds/none")
    await broker.server.call("update", "sys/mounts/other", {"type": "rabbitmq"})
    await broker.server.call("update", "other/roles/web", {"tags": "management"})
    with pytest.raises(InvalidRequest, match="write config/connection first"):
        await broker.server.call("read", "other/creds/web")


async def test_a_user_that_is_unknown_at_a_new_address_is_listed(broker):
    known, unknown = [await broker.server.call("read", "rabbitmq/creds/web") for _ in range(2)]
    await broker.ask("DELETE", f"users/{unknown.data['username']}")
    uri = broker.node.uri.replace("127.0.0.1", "localhost")
    await broker("update", "config/connection", broker.settings, connection_uri=uri)
    await broker.server.call("update", "sys/leases/revoke-prefix/rabbitmq", {"sync": True})
    assert not await broker.login(known.data)
    assert await abandoned_leases(broker.server) == [unknown.lease_id]
