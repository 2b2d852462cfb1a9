"""``sys/search`` finds secrets by name and metadata, limited to what the caller may see."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime

import orjson
import pytest
from caveau.common.errors import InvalidRequest, NeedsLeader
from caveau.server.mounts.route_groups import route_group
from caveau.server.sys.search import SearchRoutes

DAY = 86400


@pytest.fixture
async def secrets(server):
    for path in ("shop/web/db", "shop/mail", "bank/db"):
        await server.call("update", f"kv-v2/data/{path}", {"data": {"v": "hunter2"}})
    await server.call("update", "kv-v2/metadata/shop/mail", {"custom_metadata": {"Owner": "Ann"}})
    await server.call("update", "kv-v1/old/db", {"v": "hunter2"})


async def search(server, token=None, **query) -> list[str]:
    return (await server.call("read", "sys/search", query, token)).data["keys"]


async def test_words_are_found_in_paths_and_metadata_of_all_mounts(server, secrets):
    assert await search(server, query="DB") == ["kv-v1/old/db", "kv-v2/bank/db", "kv-v2/shop/web/db"]
    assert await search(server, query="db shop") == ["kv-v2/shop/web/db"]
    assert await search(server, query="owner=ann") == ["kv-v2/shop/mail"]
    assert await search(server, query="hunter2") == []
    assert await search(server, folder="kv-v2/shop") == ["kv-v2/shop/mail", "kv-v2/shop/web/db"]
    assert await search(server, folder="kv-v2/sho") == []


async def test_nobody_sees_more_than_policies_show(server, secrets):
    await server.policy("lists", 'path "kv-v2/metadata/shop/" { capabilities = ["list"] }')
    await server.policy("reads", 'path "kv-v2/data/bank/db" { capabilities = ["read"] }')
    await server.policy("knows", 'path "kv-v2/data/*" { capabilities = ["read"] }')
    await server.policy("notes", 'path "kv-v2/metadata/shop/mail" { capabilities = ["read"] }')
    assert await search(server, await server.token(["nothing"])) == []
    assert await search(server, await server.token(["knows"])) == []  # Names that the caller cannot list stay hidden.
    lists = await server.token(["lists"])
    assert await search(server, lists) == ["kv-v2/shop/mail"]
    assert await search(server, lists, query="ann") == []
    assert await search(server, await server.token(["reads"])) == ["kv-v2/bank/db"]
    assert await search(server, await server.token(["notes"]), query="ann") == ["kv-v2/shop/mail"]


async def test_custom_metadata_is_searchable_despite_allowed_parameters(server, secrets):
    rule = 'capabilities = ["list", "read", "update"]\n allowed_parameters = { "custom_metadata" = [] }'
    await server.policy("notes", f'path "kv-v2/metadata/*" {{ {rule} }}')
    assert await search(server, await server.token(["notes"]), query="owner=ann") == ["kv-v2/shop/mail"]


async def test_too_many_results_are_truncated_with_a_warning(server, secrets):
    response = await server.call("read", "sys/search", {"limit": 1})
    assert len(response.data["keys"]) == 1
    assert "more than 1" in response.warnings[0]
    with pytest.raises(InvalidRequest):
        await server.call("read", "sys/search", {"limit": 100_000})


async def test_secrets_that_expire_soon_come_first(server, secrets):
    now = server.clock.time()
    for path, days in (("shop/mail", 20), ("shop/web/db", 5), ("bank/db", 90)):
        date = datetime.fromtimestamp(now + days * DAY, UTC)
        metadata = {"expires": date.date().isoformat()}
        await server.call("update", f"kv-v2/metadata/{path}", {"custom_metadata": metadata})
    assert await search(server, expires_within="720h") == ["kv-v2/shop/web/db", "kv-v2/shop/mail"]
    assert len(await search(server)) == 4


@pytest.fixture
async def logins(server):
    """Secrets that contain user names and URLs."""
    shop = {
        "username": "Ann@example.net",
        "password": "hunter2",
        "url": "https://ann:hunter3@shop.example:8443/in?key=4",
    }
    await server.call("update", "kv-v2/data/home/groceries", {"data": shop})
    await server.call(
        "update", "kv-v2/data/home/bank", {"data": {"Login": "ann", "url 2": "bank.example/in", "url": 7}}
    )
    await server.call("update", "kv-v1/old", {"e-mail": "ann@example.net"})


async def test_user_names_and_hosts_are_found_on_request(server, logins):
    assert await search(server, query="ann") == []
    assert await search(server, query="ann", data=True) == ["kv-v1/old", "kv-v2/home/bank", "kv-v2/home/groceries"]
    assert await search(server, query="HOME ann@ shop.example:8443", data=True) == ["kv-v2/home/groceries"]
    response = await server.call("read", "sys/search", {"query": "home bank.", "data": True})
    assert response.data["key_info"] == {"kv-v2/home/bank": {"data": {"Login": "ann", "url 2": "bank.example"}}}
    for other in ("hunter", "key", "/in"):
        assert await search(server, query=other, data=True) == []


async def test_a_search_finds_the_current_user_name(server, logins):
    async def matches(name):
        return await search(server, query=name, data=True)

    path = "kv-v2/data/home/bank"
    assert await matches("ann") != await matches("bob") == []
    await server.call("update", path, {"data": {"username": "bob"}})
    await server.call("update", "kv-v1/old", {"username": "bob"})
    assert await matches("ann") == ["kv-v2/home/groceries"]
    assert await matches("bob") == ["kv-v1/old", "kv-v2/home/bank"]
    await server.call("update", "sys/move", {"from": "kv-v2/home", "to": "kv-v2/house"})
    assert await matches("bob") == ["kv-v1/old", "kv-v2/house/bank"]
    await server.call("update", "kv-v2/metadata/house/bank", {"delete_version_after": "1h"})
    await server.call("update", "kv-v2/data/house/bank", {"data": {"username": "bob"}})
    assert await matches("bob") == ["kv-v1/old", "kv-v2/house/bank"]
    server.clock.advance(3601)
    assert await matches("bob") == ["kv-v1/old"]
    await server.call("update", "sys/mounts/kv-v1/tune", {"options": {"version": "2"}})
    assert await matches("bob") == ["kv-v1/old"]


async def test_user_names_are_found_by_those_who_may_read_them(server, logins):
    everything = 'path "kv-v2/metadata/*" { capabilities = ["list", "read"] }'
    await server.policy("lists", everything)
    await server.policy("reads", f'{everything}\npath "kv-v2/data/home/*" {{ capabilities = ["read"] }}')
    rule = 'path "kv-v2/data/home/bank" { capabilities = ["read"]\n min_wrapping_ttl = "1m" }'
    await server.policy("wraps", f'{everything}\npath "kv-v2/data/home/*" {{ capabilities = ["read"] }}\n{rule}')
    for policy, expected in (("lists", []), ("reads", ["bank", "groceries"]), ("wraps", ["groceries"])):
        token = await server.token([policy])
        assert await search(server, token, query="ann", data=True) == [f"kv-v2/home/{name}" for name in expected]


async def test_the_audit_log_has_what_a_search_shows_of_the_data(server, logins, tmp_path):
    log = tmp_path / "audit"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log), "log_raw": True}})
    await search(server, query="bank.", data=True)
    entries = [orjson.loads(line) for line in (await asyncio.to_thread(log.read_bytes)).splitlines()]
    (logged,) = [
        entry["response"]["data"]
        for entry in entries
        if entry["type"] == "response" and "/data/" in entry["request"]["path"]
    ]
    assert logged == {"data": {"Login": "ann", "url 2": "bank.example"}}


async def test_a_long_query_is_rejected(server):
    with pytest.raises(InvalidRequest, match="longer than 1000"):
        await search(server, query="x" * 1001)


async def test_a_secret_with_an_invalid_date_does_not_expire(server, secrets):
    await server.call("update", "kv-v2/metadata/shop/mail", {"custom_metadata": {"expires": "soon"}})
    assert await search(server, query="soon") == ["kv-v2/shop/mail"]
    assert await search(server, expires_within=DAY) == []


async def test_a_search_by_reader_warns_of_child_namespaces_and_needs_the_active_node(server, monkeypatch):
    await server.call("update", "sys/namespaces/team")
    await server.policy("team", 'path "team/*" { capabilities = ["read"] }')
    entity = (await server.call("update", "identity/entity", {"policies": "team"})).data["id"]
    assert "child namespaces" in (await server.call("read", "sys/search", {"readable_by": entity})).warnings[0]
    routes = route_group(server.tenant.router["sys/"].engine, SearchRoutes)
    monkeypatch.setattr(routes, "context", replace(routes.context, active=False))
    with pytest.raises(NeedsLeader):
        await search(server, readable_by=entity)


async def test_readable_by_keeps_only_what_the_entity_can_read(server):
    await server.policy("reader", 'path "kv-v1/shared" { capabilities = ["read"] }')
    entity = (await server.call("update", "identity/entity", {"policies": ["reader"]})).data["id"]
    for name in ("shared", "private"):
        await server.call("update", f"kv-v1/{name}", {"a": "b"})
    assert (await server.call("read", "sys/search", {"readable_by": entity})).data["keys"] == ["kv-v1/shared"]


@pytest.mark.parametrize("query", ["societe", "SOCIÉTÉ", "socie\u0301te\u0301", "owner=zoe"])
async def test_accents_are_ignored(server, secrets, query):
    await server.call("update", "kv-v2/metadata/Société", {"custom_metadata": {"owner": "Zoë"}})
    assert await search(server, query=query) == ["kv-v2/Société"]
