"""What the report and the live detection make of a real server's entries."""

import asyncio

import orjson
import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.audit.anomalies.access import parse
from caveau.server.wiring.role import _audit_peer_unseal
from caveau.tests.server.harness import Server


@pytest.fixture
async def server(tmp_path):
    server = await Server().start(("kv",))
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "a", "token_policies": "reader"})
    server.ann = (await server.call("update", "auth/userpass/login/ann", {"password": "a"}, "")).auth["client_token"]

    async def last_entry():
        return orjson.loads((await asyncio.to_thread((tmp_path / "log").read_bytes)).splitlines()[-1])

    async def last_access():
        """Return the last request as the report sees it, and as the live detection does."""
        *_, (live, _) = server.core.anomalies.tally.drain(0)
        return parse(await last_entry()), live

    server.last_entry, server.last_access = last_entry, last_access
    yield server
    await server.core.stop()


async def test_a_failed_login_is_a_refusal_of_the_user_whose_token_it_carries(server):
    with pytest.raises(InvalidRequest):
        await server.call("update", "auth/userpass/login/bob", {"password": "guess"}, server.ann)
    assert [(access.refused, access.name) for access in await server.last_access()] == 2 * [(True, "userpass-ann")]


@pytest.mark.parametrize("is_held", [False, True])
async def test_a_wrapped_response_is_a_read_unless_it_awaits_an_approval(server, is_held):
    control = 'control_group = { ttl = "1m", factor "a" { identity { group_names = ["a"], approvals = 1 } } }'
    await server.policy("reader", f'path "kv/a" {{\ncapabilities = ["read"]\n{control * is_held}\n}}')
    await server.call("update", "kv/a", {"a": "b"})
    await server.call("read", "kv/a", token=server.ann, wrap_ttl=3600)
    assert [access.read for access in await server.last_access()] == 2 * [not is_held]


async def test_a_child_token_does_not_rename_a_reader_in_the_api(server):
    await server.policy("reader", 'path "*" { capabilities = ["read", "update"] }')
    await server.call("update", "kv/a", {"a": "b"})
    for token in (server.ann, await server.token(by=server.ann, display_name="bob")):
        await server.call("read", "kv/a", token=token)
    readers = (await server.call("read", "sys/internal/audit/readers", {"path": "kv/a"})).data["readers"]
    assert [reader["identity"] for reader in readers] == ["userpass-ann"]


async def test_a_peer_unseal_names_the_node_and_its_address(server):
    await _audit_peer_unseal(server.core, "node2", ("192.0.2.2", 8201))
    request = (await server.last_entry())["request"]
    assert (request["data"], request["remote_address"]) == ({"server_id": "node2"}, "192.0.2.2")
