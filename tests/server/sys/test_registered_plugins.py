"""Registering, listing, pinning and removing external plugins in the catalog. These tests start no plugin."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, UnsupportedPath
from caveau.tests.server.harness import Server

SHA = "5e" * 32
PATH = "sys/plugins/catalog/auth/kerberos"
PIN = "sys/plugins/pins/auth/kerberos"


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "program").write_text("")
    return tmp_path


@pytest.fixture
async def server(directory):
    return await Server(plugin_directory=str(directory)).start()


async def register(server, path=PATH, **params):
    return await server.call("update", path, {"command": "program", "sha256": SHA, **params})


async def detailed(server, name="kerberos"):
    plugins = (await server.call("read", "sys/plugins/catalog")).data["detailed"]
    return [plugin for plugin in plugins if plugin["name"] == name]


async def test_a_plugin_is_listed_with_its_versions(server):
    await register(server, args=["-a"], env=["TOKEN=secret"])
    await register(server, version="1.10")
    await register(server, version="v1.2.0")
    assert [plugin["version"] for plugin in await detailed(server)] == ["", "v1.2.0", "v1.10.0"]
    assert "kerberos" in (await server.call("list", "sys/plugins/catalog/auth")).data["keys"]
    details = (await server.call("read", PATH)).data
    assert details == {
        "args": ["-a"], "builtin": False, "command": "program", "name": "kerberos", "oci": False, "sha256": SHA,
        "version": "",
    }  # fmt: skip
    assert (await server.call("read", PATH, {"version": "1.2.0"})).data["args"] == []
    with pytest.raises(NotFound):
        await server.call("read", PATH, {"version": "v3"})


async def test_arguments_can_follow_the_command(server):
    await register(server, command="program -a b")
    assert (await server.call("read", PATH)).data["args"] == ["-a", "b"]
    await register(server, args="-hosts=a,b")
    assert (await server.call("read", PATH)).data["args"] == ["-hosts=a,b"]


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"sha256": ""}, "missing SHA-256"), ({"sha256": "5e"}, "not 32 bytes"), ({"sha256": "xy"}, "from Hex"),
        ({"command": ""}, "command"),
        ({"command": "absent"}, "No such file"), ({"command": "program -a", "args": ["b"]}, "args in command"),
        ({"version": "one"}, "semantic version"), ({"version": "v1.0.0+builtin.vault"}, "reserved"),
        ({"oci_image": "x"}, "containerized plugins"),
    ],
)  # fmt: skip
async def test_invalid_registrations_are_rejected(server, given, message):
    with pytest.raises(InvalidRequest, match=message):
        await register(server, **given)
    assert await detailed(server) == []


async def test_a_plugin_can_have_the_name_of_a_builtin_engine(server):
    await register(server, "sys/plugins/catalog/secret/kv", version="v1.0.0")
    assert [plugin["builtin"] for plugin in await detailed(server, "kv")] == [True, False]
    assert (await server.call("read", "sys/plugins/catalog/secret/kv")).data["builtin"]
    assert not (await server.call("read", "sys/plugins/catalog/secret/kv", {"version": "v1.0.0"})).data["builtin"]


async def test_names_can_have_slashes(server):
    await register(server, "sys/plugins/catalog/secret/team/a%2F")
    assert (await server.call("list", "sys/plugins/catalog/secret")).data["keys"][-4:].count("team/a%2F") == 1
    await server.call("delete", "sys/plugins/catalog/secret/team/a%2F")
    assert await detailed(server, "team/a%2F") == []


async def test_a_version_is_removed(server):
    for version in ("", "v1.0.0"):
        await register(server, version=version)
    await server.call("delete", PATH)
    assert [plugin["version"] for plugin in await detailed(server)] == ["v1.0.0"]
    await server.call("delete", PATH, {"version": "1.0.0"})
    await server.call("delete", PATH, {"version": "1.0.0"})
    assert await detailed(server) == []


async def test_a_pinned_version(server):
    await register(server, version="v1.0.0")
    for version, message in (("", "missing"), ("v2", "does not exist"), ("v2.0.1+builtin.vault", "builtin")):
        with pytest.raises(InvalidRequest, match=message):
            await server.call("update", PIN, {"version": version})
    with pytest.raises(NotFound, match="no pinned version"):
        await server.call("read", PIN)
    await server.call("update", PIN, {"version": "1.0.0"})
    details = {"name": "kerberos", "type": "auth", "version": "v1.0.0"}
    assert (await server.call("read", PIN)).data == details
    assert (await server.call("read", "sys/plugins/pins")).data == {"pinned_versions": [details]}
    with pytest.raises(InvalidRequest, match="pinned"):
        await server.call("delete", PATH, {"version": "v1.0.0"})
    for _ in range(2):
        assert (await server.call("delete", PIN)).status == 200
    assert (await server.call("read", "sys/plugins/pins")).data == {"pinned_versions": []}
    with pytest.raises(UnsupportedPath):
        await server.call("read", "sys/plugins/pins/none/kerberos")


@pytest.mark.advisory("GHSA-cg72-x35g-xfp8")
async def test_only_the_root_namespace_registers_plugins(server):
    await server.call("update", "sys/namespaces/team")
    for path in (PATH, PIN):
        for op in ("update", "delete"):
            with pytest.raises((UnsupportedPath, InvalidRequest)):
                await server.call(op, path, {"command": "program", "sha256": SHA, "version": "v1"}, namespace="team/")
    await register(server)
    catalog = (await server.call("read", "sys/plugins/catalog", namespace="team/")).data
    assert "kerberos" in catalog["auth"]
