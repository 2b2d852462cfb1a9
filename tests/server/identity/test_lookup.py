"""Looking up an entity or a group."""

import pytest
from caveau.common.errors import InvalidRequest


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_each_lookup_key_returns_the_match_or_an_empty_response(server, kind):
    mount_params = {"mount_accessor": server.accessor()}
    if kind == "entity":
        id_ = await server.entity("ann")
        alias = await server.write("entity-alias", name="al", canonical_id=id_, **mount_params)
    else:
        id_ = await server.group("ann", type="external")
        alias = await server.write("group-alias", name="al", canonical_id=id_, **mount_params)
    queries = (
        {"id": id_},
        {"name": "ANN"},
        {"alias_id": alias["id"]},
        {"alias_name": "AL", "alias_mount_accessor": server.accessor()},
    )
    for query in queries:
        assert await server.write(f"lookup/{kind}", **query) == await server.read(f"{kind}/id/{id_}")
        first = next(iter(query))
        assert await server.write(f"lookup/{kind}", **(query | {first: "none"})) == {}


@pytest.mark.parametrize("kind", ["entity", "group"])
async def test_a_lookup_needs_exactly_one_kind_of_key(server, kind):
    for data, match in (
        ({}, "not supplied"),
        ({"id": "a", "name": "b"}, "conflict"),
        ({"alias_name": "a"}, "needs to be set"),
        ({"alias_mount_accessor": "a", "name": "b"}, "needs to be set"),
    ):
        with pytest.raises(InvalidRequest, match=match):
            await server.write(f"lookup/{kind}", **data)
