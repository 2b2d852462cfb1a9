"""Repeated reads on the nodes of a cluster."""

import pytest

pytestmark = pytest.mark.simulated


async def read(node) -> str:
    response = await node.ask("GET", "kv-v2/data/a")
    assert response.status == 200, response.body
    return response.json["data"]["data"]["v"]


async def test_every_node_reads_what_was_acknowledged_before(two):
    active, _ = two.nodes
    for value in range(8):
        await active.ask("POST", "kv-v2/data/a", {"data": {"v": str(value)}})
        for node in two.nodes:
            for _ in range(6):
                assert await read(node) == str(value)


async def test_forwarding_and_index_headers_are_honoured(two):
    active, standby = two.nodes
    written = await active.ask("POST", "kv-v2/data/a", {"data": {"v": "1"}})
    for headers in ({"x_vault_forward": "active-node"}, {"x_vault_index": written.headers["x-vault-index"]}):
        for _ in range(6):
            assert (await standby.ask("GET", "kv-v2/data/a", **headers)).status == 200


async def test_a_standby_forwards_what_it_cannot_handle(two):
    """For example, encrypting with a key that does not exist yet."""
    active, standby = two.nodes
    await active.ask("POST", "sys/mounts/transit", {"type": "transit"})
    for number in range(8):
        response = await standby.ask("POST", f"transit/encrypt/k{number % 4}", {"plaintext": "YQ=="})
        assert response.status == 200, response.body


async def test_a_lagging_standby_catches_up_before_it_reads(two):
    active, standby = two.nodes
    await active.ask("POST", "kv-v2/data/a", {"data": {"v": "1"}})
    for _ in range(6):
        assert await read(standby) == "1"
    await active.ask("DELETE", "sys/mounts/kv-v2")
    assert (await standby.ask("GET", "kv-v2/data/a")).status == 404


async def test_a_former_leader_does_not_serve_stale_reads(two):
    active, standby = two.nodes
    await active.ask("POST", "kv-v2/data/a", {"data": {"v": "1"}})
    for _ in range(6):
        assert await read(active) == "1"
    two.set_leader(1)
    await two.wait_until_settled()
    await standby.ask("POST", "kv-v2/data/a", {"data": {"v": "2"}})
    assert await read(active) == "2"


async def test_responses_include_the_index(two):
    active, _ = two.nodes
    await active.ask("POST", "sys/mounts/transit", {"type": "transit"})
    responses = [await active.ask("POST", "transit/encrypt/k", {"plaintext": "YQ=="}) for _ in range(7)]
    assert {response.status for response in responses} == {200}
    assert all(response.headers["x-vault-index"] for response in responses)
