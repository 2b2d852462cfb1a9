"""An auth method that an external plugin provides."""

from itertools import count

import pytest
import pytest_asyncio
from caveau.common.errors import CaveauError
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.plugins.building import rooms
from caveau.tests.server.harness import Server, enable

pytestmark = [pytest.mark.peer, pytest.mark.asyncio(loop_scope="module")]

_numbers = count()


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


@pytest_asyncio.fixture(loop_scope="module")
async def guest(server):
    """Return a function that writes a guest whose group has the policy "visitor", and one that logs the guest in."""
    name = f"guest{next(_numbers)}"
    await enable(server.tenant, mount := MountEntry.new(f"{name}/", "guests", "auth"))
    group = {"name": name, "type": "external", "policies": "visitor"}
    group_id = (await server.call("update", "identity/group", group)).data["id"]
    alias = {"name": "guests", "mount_accessor": mount.accessor, "canonical_id": group_id}
    await server.call("update", "identity/group-alias", alias)

    async def write(**settings):
        await server.call("update", f"auth/{name}/guest/a", {"password": "x", **settings})

    async def log_in():
        return (await server.call("update", f"auth/{name}/login/a", {"password": "x"}, token="")).auth

    return write, log_in


async def renew(server, auth, **data):
    return (await server.call("update", "auth/token/renew-self", data, token=auth["client_token"])).auth


async def test_a_login_without_groups_ends_the_last_membership(server, guest):
    write, log_in = guest
    await write()
    first = await log_in()
    assert "visitor" in (await renew(server, first))["policies"]
    await write(groupless=True)
    assert "visitor" not in (await log_in())["policies"]
    assert "visitor" not in (await renew(server, first))["policies"]  # the plugin only returns the groups of its login


async def test_a_renewal_that_looks_up_the_groups_applies_them(server, guest):
    write, log_in = guest
    await write()
    auth = await log_in()
    for groupless in (False, True, False):
        await write(groupless=groupless, renewal="look up groups")
        assert ("visitor" in (await renew(server, auth))["policies"]) != groupless


async def test_a_token_is_not_renewed_if_the_plugin_returns_nothing(server, guest):
    write, log_in = guest
    await write(renewal="decline", token_ttl="5m")
    auth = await log_in()
    with pytest.raises(CaveauError, match="did not renew"):
        await renew(server, auth)
    assert (await server.lookup(auth["client_token"]))["ttl"] <= 300


async def test_a_renewal_keeps_the_limits_of_the_login(server, guest):
    write, log_in = guest
    await write(renewal="unchanged", token_ttl="5m", token_max_ttl="10m")
    auth = await log_in()
    assert (await renew(server, auth))["lease_duration"] == 300
    assert 300 < (await renew(server, auth, increment="9h"))["lease_duration"] <= 600


async def test_a_renewal_gets_the_alias_of_the_login(server, guest):
    write, log_in = guest
    await write(renewal="check alias", token_ttl="5m")
    assert (await renew(server, await log_in()))["lease_duration"] == 300


async def test_a_lease_is_not_renewed_if_the_plugin_returns_nothing(server):
    lease = {"lease_id": (await server.call("read", "rooms/key/final")).lease_id}
    with pytest.raises(CaveauError, match="did not renew"):
        await server.call("update", "sys/leases/renew", {**lease, "increment": "2h"})
    assert (await server.call("update", "sys/leases/lookup", lease)).data["ttl"] <= 3600


async def test_a_renewal_stores_the_internal_data_of_the_plugin(server, guest):
    write, log_in = guest
    await write(renewal="once")
    auth = await log_in()
    await renew(server, auth)
    with pytest.raises(CaveauError, match="already extended"):
        await renew(server, auth)
