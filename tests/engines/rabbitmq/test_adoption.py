"""Tests for migrating the data of Vault's RabbitMQ engine."""

import asyncio

from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount
from caveau.tests.support.rabbitmq import PASSWORD, ROOT

HOUR = 3600 * 10**9


async def test_migrated_mount_works(rabbitmq):
    server = await Server().start()
    permissions = {"configure": "", "write": "", "read": ".*"}
    report = await adopt_mount(server, "rabbitmq", {
        "config/connection": {"connection_uri": rabbitmq.uri, "username": ROOT, "password": PASSWORD,
                              "password_policy": "", "username_template": ""},
        "config/lease": {"ttl": HOUR, "max_ttl": 2 * HOUR},
        "role/web": {"tags": "management", "vhosts": {"/": permissions}, "vhost_topics": None},
        "role/bad": {"tags": "", "vhosts": "x"},
    }, server_version="1.21.0")  # fmt: skip
    assert [str(item) for item in report.warnings if "roles/bad" in str(item)]
    assert (await server.call("read", "rabbitmq/config/lease")).data == {"ttl": 3600, "max_ttl": 7200}
    assert (await server.call("read", "rabbitmq/roles/web")).data["vhosts"] == {"/": permissions}
    response = await server.call("read", "rabbitmq/creds/web")
    assert await asyncio.to_thread(rabbitmq.login, response.data["username"], response.data["password"])
    await server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    engine = server.tenant.router.get("rabbitmq/").engine
    assert engine.adopted_lease("creds", {"username": "token-x"}) == ("creds", {"username": "token-x"})
    await server.seal()
