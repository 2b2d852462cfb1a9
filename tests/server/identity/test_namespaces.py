"""Each namespace has its own identities, whose policy paths are relative to that namespace."""

import asyncio

import pytest
from caveau.common.errors import NotFound


@pytest.fixture
async def inner(server):
    """The entity ID and token of a user who has logged in to the namespace ``a/``."""
    for path in ("a", "b"):
        await server.call("update", f"sys/namespaces/{path}")
    await server.call("update", "sys/namespaces/deep", namespace="a/")
    await server.call("update", "sys/auth/up", {"type": "userpass"}, namespace="a/")
    await server.call("update", "auth/up/users/ann", {"password": "p"}, namespace="a/")
    auth = (await server.call("update", "auth/up/login/ann", {"password": "p"}, "", namespace="a/")).auth
    return auth["entity_id"], auth["client_token"]


async def test_an_entity_is_visible_only_in_its_namespace(server, inner):
    id_, _ = inner
    data = (await server.call("read", f"identity/entity/id/{id_}", namespace="a/")).data
    assert data["aliases"][0]["mount_path"] == "auth/up/"
    assert data["namespace_id"] != "root"
    for other_namespace in ("", "b/", "a/deep/"):
        with pytest.raises(NotFound):
            await server.call("read", f"identity/entity/id/{id_}", namespace=other_namespace)


async def test_names_are_unique_per_namespace(server, inner):
    ids = {
        (await server.call("update", "identity/entity", {"name": "n"}, namespace=ns)).data["id"] for ns in ("", "a/")
    }
    assert len(ids) == 2


async def test_entity_policies_apply_to_child_namespaces(server, inner):
    id_, token = inner
    rules = 'path "deep/sys/policies/acl/{{identity.entity.name}}" { capabilities = ["read"] }'
    await server.call("update", "sys/policies/acl/p", {"policy": rules}, namespace="a/")
    await server.call("update", f"identity/entity/id/{id_}", {"policies": "p", "name": "default"}, namespace="a/")
    assert (await server.call("read", "sys/policies/acl/default", token=token, namespace="a/deep/")).data["name"]
    data = (await server.call("read", "auth/token/lookup-self", token=token, namespace="a/")).data
    assert list(data["identity_policies"]) == ["p"]


async def test_deleting_a_namespace_deletes_its_identities(server, inner):
    id_, _ = inner
    assert [key for key in await server.keys_stored() if id_ in key]
    for name, parent in ("deep", "a/"), ("a", ""):
        await server.call("delete", f"sys/namespaces/{name}", namespace=parent)
        await asyncio.gather(*server.core.namespaces._deletions)
    assert not [key for key in await server.keys_stored() if id_ in key]
