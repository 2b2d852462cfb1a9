"""Help for a mount or a path."""

import pytest
from caveau.common.errors import UnsupportedPath
from caveau.framework.toolkit.hosted import HostedEngine
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import enable


@pytest.mark.parametrize("path", ["kv-v2/", "kv-v2/data/a"])
async def test_help_describes_the_routes_in_text_and_openapi(server, path):
    response = await server.call("help", path)
    assert "data/" in response.data["help"]
    assert "/data/{path}" in response.data["openapi"]["paths"]


@pytest.mark.parametrize(
    ("path", "problem"), [("nowhere/a", "no handler for route"), ("auth/token/a", "unsupported path")]
)
async def test_there_is_no_help_for_an_unknown_path(server, path, problem):
    with pytest.raises(UnsupportedPath, match=problem):
        await server.call("help", path)


async def test_a_plugin_provides_its_own_help(server):
    class Plugin(HostedEngine):
        async def describe(self, path):
            return {"help": f"about {path}"} if path else {"openapi": {"paths": {"/roles": {}}}}

    server.core.core_engines["hosted"] = Plugin
    await enable(server.tenant, MountEntry.new("hosted/", "hosted"))
    assert (await server.call("help", "hosted/roles")).data == {"help": "about roles"}
    assert "/hosted/roles" in (await server.call("read", "sys/internal/specs/openapi")).data["paths"]


async def test_help_for_a_login_path_needs_no_token(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    assert "password" in (await server.call("help", "auth/userpass/login/ann", token="")).data["help"]


async def test_help_for_an_object_opens_with_how_to_write_it(server):
    text = (await server.call("help", "identity/group/name/family")).data["help"]
    assert text.split("\n\n")[1].startswith("Create a group")
    assert "group/id/{id}\n        Create a group" in (await server.call("help", "identity/")).data["help"]
