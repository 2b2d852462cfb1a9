"""The administrator of a namespace does not reach another one through a lease id or a crafted name."""

import asyncio
import contextlib
import re

import pytest
from caveau.common.errors import CaveauError, PermissionDenied
from caveau.tests.server import leasing
from caveau.tests.server.harness import Server

EVERYTHING = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }'


@pytest.fixture
async def server():
    """Yield a server with the namespaces ``a`` and ``b``. Each has a secret, and a policy ``own`` that allows
    everything in it.
    """
    server = await Server().start()
    for name in "ab":
        await server.call("update", f"sys/namespaces/{name}")
        await create_contents(server, name)
    yield server
    await server.core.stop()


async def create_contents(server, name):
    await server.call("update", f"{name}/sys/mounts/kv", {"type": "kv"})
    await server.call("update", f"{name}/kv/secret", {"owner": name})
    await server.call("update", f"{name}/sys/policies/acl/own", {"policy": EVERYTHING})


async def token_in(server, name, policy="own"):
    return await server.token([policy], at=f"{name}/auth/token/create-orphan")


async def tenant_at(server, path):
    return await server.tenant.namespaces.tenant(server.tenant.namespaces.tree.by_path(path))


@pytest.mark.advisory("CVE-2026-45808", "CVE-2026-55774")
@pytest.mark.parametrize(
    "path",
    [
        *(f"sys/leases/{operation}" for operation in ("lookup", "renew", "revoke")),
        *(f"sys/{prefix}{operation}/{{id}}" for prefix in ("", "leases/") for operation in ("renew", "revoke")),
        *(f"sys/{prefix}revoke-{kind}/{{id}}" for prefix in ("", "leases/") for kind in ("prefix", "force")),
        "sys/renew",
        "sys/revoke",
    ],
)
async def test_a_lease_of_another_namespace_cannot_be_managed(server, path):
    await leasing.mount(server, tenant=await tenant_at(server, "b/"))
    lease_id = await leasing.issue_lease(server, "b/db/creds/web")
    before = (await server.call("update", "b/sys/leases/lookup", {"lease_id": lease_id})).data
    body = {"lease_id": lease_id, "increment": "5h", "sync": True}
    attacker = await token_in(server, "a")
    with contextlib.suppress(CaveauError):
        response = await server.call("update", "a/" + path.format(id=lease_id), body, attacker)
        assert not response.data
        assert not response.lease_id
    await server.reap()
    assert (await server.call("update", "b/sys/leases/lookup", {"lease_id": lease_id})).data == before


@pytest.mark.advisory("CVE-2026-55775")
@pytest.mark.parametrize("name", ["root", "ROOT", "root/", ".", "..", "../b"])
async def test_a_reserved_name_does_not_refer_to_another_namespace(server, name):
    attacker = await token_in(server, "a")
    before = (await server.call("list", "sys/namespaces")).data
    for operation, path in (
        ("read", name), ("update", name), ("patch", name), ("update", f"api-lock/lock/{name}"), ("delete", name),
    ):  # fmt: skip
        with contextlib.suppress(CaveauError):
            body = {"custom_metadata": {"changed": "yes"}}
            response = await server.call(operation, f"a/sys/namespaces/{path}", body, attacker)
            returned_path = (response.data or {}).get("path")
            # At most, a new child namespace was created.
            assert returned_path is None or re.fullmatch("a/[^/]+/", returned_path)
    assert (await server.call("list", "sys/namespaces")).data == before
    for owner in "ab":  # Neither namespace was locked or deleted.
        assert (await server.call("read", f"{owner}/kv/secret")).data


@pytest.mark.advisory("CVE-2026-105820", "GHSA-mjch-vcw3-hhmf")
async def test_the_name_of_a_policy_does_not_refer_to_another_namespace(server):
    await server.call("read", "b/kv/secret", token=await token_in(server, "b"))  # This caches the policy of ``b``.
    other = (await tenant_at(server, "b/")).namespace
    (stored,) = [key for key in await server.keys_stored(other.prefix) if key.endswith("/own")]
    attacker = await token_in(server, "a")
    for policy in ("../b/own", "b/own", f"{other.id}/own", f"../{other.id}/own", stored, f"../../../{stored}"):
        token = await server.token([policy], by=attacker, at="a/auth/token/create")
        for path in ("a/kv/secret", "b/kv/secret"):
            with pytest.raises(PermissionDenied):
                await server.call("read", path, token=token)


@pytest.mark.advisory("CVE-2026-42186")
async def test_a_namespace_that_is_created_again_has_no_old_tokens_or_data(server):
    old_token = await token_in(server, "a")
    await server.call("update", "a/kv/old", {"x": "y"}, old_token)
    await server.call("delete", "sys/namespaces/a")
    await asyncio.gather(*server.core.namespaces._deletions)
    await server.call("update", "sys/namespaces/a")
    await create_contents(server, "a")
    assert (await server.call("list", "a/kv")).data["keys"] == ["secret"]
    with pytest.raises(PermissionDenied):
        await server.call("read", "a/kv/secret", token=old_token)
