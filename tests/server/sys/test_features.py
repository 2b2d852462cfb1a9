"""Endpoints that Vault clients query for features that Caveau either lacks or always enables."""

import pytest
from caveau.common.errors import NotFound, UnsupportedPath


async def test_features_are_listed(server):
    activated = (await server.call("read", "sys/activation-flags")).data
    assert (await server.call("update", "sys/activation-flags/force-identity-deduplication/activate")).data == activated
    with pytest.raises(UnsupportedPath):
        await server.call("update", "sys/activation-flags/enable-scim/activate")
    assert (await server.call("read", "sys/experiments")).data == {"available": [], "enabled": []}
    assert (await server.call("read", "sys/well-known")).data == {}
    with pytest.raises(NotFound):
        await server.call("list", "sys/well-known")
    with pytest.raises(NotFound):
        await server.call("read", "sys/well-known/est")


async def test_two_entities_never_have_the_same_name(server):
    """This is the guarantee of the force-identity-deduplication flag."""
    first = (await server.call("update", "identity/entity", {"name": "Ann"})).data["id"]
    await server.call("update", "identity/entity", {"name": "ann", "metadata": {"a": "b"}})
    assert (await server.call("list", "identity/entity/id")).data["keys"] == [first]


async def test_the_vault_ui_gets_no_messages_or_feature_flags(server):
    assert (await server.call("read", "sys/internal/ui/unauthenticated-messages", token="")).data == {}
    assert (await server.call("read", "sys/internal/ui/feature-flags", token="")).data == {"feature_flags": None}
