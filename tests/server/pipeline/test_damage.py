"""Requests that read a damaged entry."""

import pytest
from caveau.common.errors import DamagedEntry
from caveau.tests.server.damaging import damage


async def test_a_request_fails_if_a_damaged_entry_merely_has_the_name_in_its_path(server):
    await server.policy("create", 'path "kv/*" { capabilities = ["deny"] }')
    await damage(server, "policy/create")
    keys = await server.keys_stored()
    with pytest.raises(DamagedEntry):
        await server.call("update", "auth/token/create", {"policies": ["create"]})
    assert await server.keys_stored() == keys
