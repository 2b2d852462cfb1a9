"""The retained data of a migrated mount is put to use as soon as an engine for it is available."""

import pytest
from caveau.common.errors import UnsupportedPath
from caveau.server.mounts import plugins
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt_mount

PERMISSIONS = {"configure": "", "write": "", "read": ".*"}


@pytest.fixture
async def upgraded(monkeypatch):
    """Yield a server that was migrated without a RabbitMQ engine, and that has one from its next start."""
    server, find = await Server().start(), plugins.find
    with monkeypatch.context() as patch:
        patch.setattr(plugins, "find", lambda kind, name: None if name == "rabbitmq" else find(kind, name))
        report = await adopt_mount(server, "rabbitmq", {
            "config/lease": {"ttl": 3600 * 10**9, "max_ttl": 0},
            "role/web": {"tags": "", "vhosts": {"/": PERMISSIONS}},
        })  # fmt: skip
        assert report.preserved == {"rabbitmq/": "plugin not found in the catalog: rabbitmq"}
        await restart(server)
        with pytest.raises(UnsupportedPath):
            await server.call("read", "rabbitmq/config/lease")
    yield server
    await server.core.stop()


async def restart(server):
    await server.seal()
    await server.unseal()


async def test_the_mount_is_there_after_the_next_start(upgraded):
    for _ in range(2):
        await restart(upgraded)
        assert (await upgraded.call("read", "rabbitmq/config/lease")).data == {"ttl": 3600, "max_ttl": 0}
        mount = (await upgraded.call("read", "sys/mounts")).data["rabbitmq/"]
        assert (mount["type"], mount["accessor"]) == ("rabbitmq", "rabbitmq_12345678")
        assert not [key for key in await upgraded.plain() if "/adopted/" in key]


async def test_a_path_in_use_is_left_alone(upgraded, caplog):
    await upgraded.call("update", "sys/mounts/rabbitmq", {"type": "kv"})
    await upgraded.call("update", "rabbitmq/x", {"a": "b"})
    await restart(upgraded)
    assert "path is already in use at rabbitmq/" in caplog.text
    assert (await upgraded.call("list", "rabbitmq")).data == {"keys": ["x"]}
    await upgraded.call("delete", "sys/mounts/rabbitmq")
    await restart(upgraded)
    assert (await upgraded.call("read", "rabbitmq/roles/web")).data["vhosts"] == {"/": PERMISSIONS}
