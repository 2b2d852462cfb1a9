"""An auth method that an external plugin provides."""

from __future__ import annotations

import pytest
import pytest_asyncio
from caveau.framework.errors import CaveauError
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server, enable

pytestmark = [pytest.mark.peer, pytest.mark.asyncio(loop_scope="module")]


@pytest.fixture(scope="module")
def specs():
    return {"rooms": rooms(), "guests": rooms("auth")}


@pytest_asyncio.fixture(loop_scope="module", scope="module")
async def server(specs):
    server = await Server().start()
    pool = ProcessPool()
    server.core.core_engines |= {name: engine_factory(spec, pool) for name, spec in specs.items()}
    await enable(server.tenant, MountEntry.new("rooms/", "rooms"))
    await enable(server.tenant, MountEntry.new("guests/", "guests", "auth"))
    yield server
    await server.seal()


async def log_in(server, name, password="x"):
    return (await server.call("update", f"auth/guests/login/{name}", {"password": password}, token="")).auth


async def test_a_login_gives_the_token_that_the_plugin_describes(server):
    guest = {"password": "x", "token_policies": "visitor", "token_ttl": "5m", "token_num_uses": 7}
    await server.call("update", "auth/guests/guest/jane", guest)
    auth = await log_in(server, "jane")
    assert (auth["policies"], auth["metadata"]) == (("default", "visitor"), {"guest": "jane"})
    assert (auth["lease_duration"], auth["renewable"], auth["num_uses"]) == (300, True, 7)
    token = await server.lookup(auth["client_token"])
    assert (token["display_name"], token["path"]) == ("guests-jane", "auth/guests/login/jane")
    entity = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data
    (alias,) = entity["aliases"]
    assert (alias["name"], alias["metadata"], alias["mount_type"]) == ("jane", {"house": "ours"}, "guests")


async def test_a_wrong_password_gives_no_token(server):
    await server.call("update", "auth/guests/guest/joe", {"password": "x"})
    with pytest.raises(CaveauError, match="unknown guest or wrong password") as raised:
        await log_in(server, "joe", "y")
    assert raised.value.status == 400


async def test_the_plugin_decides_whether_a_token_is_renewed(server):
    await server.call("update", "auth/guests/guest/ann", {"password": "x", "token_ttl": "5m"})
    token = (await log_in(server, "ann"))["client_token"]
    server.clock.advance(200)
    renewed = await server.call("update", "auth/token/renew-self", token=token)
    assert renewed.auth["lease_duration"] == 300
    await server.call("delete", "auth/guests/guest/ann")
    with pytest.raises(CaveauError, match="the guest has left"):
        await server.call("update", "auth/token/renew-self", token=token)


async def test_a_plugin_can_look_up_the_entity_and_groups_of_its_caller(server):
    await server.policy("visitor", 'path "rooms/server" { capabilities = ["read"] }')
    accessor = (await server.call("read", "sys/auth")).data["guests/"]["accessor"]
    group = (await server.call("update", "identity/group", {"name": "visitors", "type": "external"})).data["id"]
    alias = {"name": "guests", "mount_accessor": accessor, "canonical_id": group}
    await server.call("update", "identity/group-alias", alias)
    await server.call("update", "auth/guests/guest/eve", {"password": "x", "token_policies": "visitor"})
    auth = await log_in(server, "eve")
    system_view = (await server.call("read", "rooms/server", token=auth["client_token"])).data
    entity = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data
    assert (system_view["entity"], system_view["groups"]) == (entity["name"], ["visitors"])
