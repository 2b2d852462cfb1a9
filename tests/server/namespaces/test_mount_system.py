"""The services that a namespace gives to its engines and to the server."""

import ssl
from unittest.mock import patch

import pytest
from caveau.common.errors import (
    InvalidRequest,
)
from caveau.framework import Request
from caveau.server.access.quotas.quotas import LeaseCount
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.damaging import damage
from caveau.tests.server.leaking import lock_down


@pytest.fixture
def system(server):
    return server.tenant.router["kv-v1/"].engine.system


async def test_an_engine_sees_the_settings_of_its_mount(server, system):
    await server.call("update", "sys/mounts/kv-v1/tune", {"allowed_response_headers": ["X-A"]})
    assert (list(system.allowed_headers()), system.is_local()) == (["X-A"], False)
    assert system.cluster_id() == (await server.call("read", "sys/seal-status")).data["cluster_id"]


async def test_a_missing_password_policy_or_external_key_is_an_invalid_request(system):
    with pytest.raises(InvalidRequest, match="does not exist"):
        await system.generate_password("missing")
    with pytest.raises(InvalidRequest):
        await system.external_key("missing:key")


async def test_an_engine_can_look_up_an_entity(server, system):
    created = await server.call("update", "identity/entity", {"name": "ann"})
    assert (await system.entity(created.data["id"]))["name"] == "ann"
    assert await system.entity("missing") is None


async def test_data_that_an_engine_wraps_names_its_mount(server, system):
    info = await system.wrap({"a": "b"}, 60)
    lookup = await server.call("update", "sys/wrapping/lookup", {"token": info.token})
    assert lookup.data["creation_path"] == "kv-v1/wrapped"


async def test_the_server_can_set_a_password_without_a_client_as_a_migration_does(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    mount, password = server.tenant.router["auth/userpass/"], {"password": "a password"}
    await server.tenant.store.run(
        lambda txn: mount.engine.handle(Request("update", "users/ann", PrefixView(txn, mount.prefix), password))
    )
    assert (await server.call("update", "auth/userpass/login/ann", password, "")).auth["client_token"]


@pytest.mark.parametrize("is_mounted", [True, False])
async def test_only_a_mounted_engine_publishes_events_and_only_after_the_commit(server, system, is_mounted):
    mount = server.tenant.router["kv-v1/"]
    if not is_mounted:
        await server.call("delete", "sys/mounts/kv-v1")
    assert system.uses(mount.engine) == is_mounted

    async def report(txn):
        storage = PrefixView(txn, mount.prefix)
        storage.put("a", b"{}")
        system.count_client(storage, ["a"])
        system.user_created(storage, "a")
        system.notify("kv-v1/write", "a", storage=storage)
        assert not publish.called

    with patch.object(type(server.core.namespaces.events), "publish") as publish:
        await server.tenant.store.run(report)
    assert publish.called == is_mounted


async def test_an_internal_token_has_root_access_until_it_expires(server):
    token = await server.tenant.create_internal_token("job", 60)
    assert (await server.call("read", "sys/mounts", token=token)).data
    server.clock.advance(61)
    assert not await server.alive(token)


async def test_the_quota_of_a_deleted_namespace_counts_no_leases(server):
    await server.token(["default"], ttl="1h")
    assert server.core.namespaces.lease_count(LeaseCount(name="q", namespace="deleted/")) == 0


async def test_an_unconfirmed_revocation_is_listed_without_its_secrets(server, system):
    await system.report_unconfirmed("kv-v1/creds/a", {"username": "ann", "token": "secret"}, "it has moved")
    listed = (await server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]
    assert listed == [{"lease_id": "kv-v1/creds/a", "name": "ann", "reason": "it has moved"}]


async def test_an_engine_learns_what_any_pki_mount_has_revoked(server, system):
    for mount in ("empty", "ca"):
        await server.call("update", f"sys/mounts/{mount}", {"type": "pki"})
    root = await server.call("update", "ca/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    der = ssl.PEM_cert_to_DER_cert(root.data["certificate"])
    assert not await system.is_chain_revoked([der])
    await server.call("update", "ca/issuer/default/revoke")
    assert await system.is_chain_revoked([der])
    assert not system.signs_listener()


async def test_an_engine_learns_of_a_lockdown_even_if_its_record_is_damaged(server, system):
    assert await system.last_lockdown() == ""
    await lock_down(server)
    system = server.tenant.router["kv-v1/"].engine.system
    assert await system.last_lockdown()
    await damage(server, "core/lockdown-time")
    assert await system.last_lockdown()


async def test_an_engine_learns_whether_a_password_follows_a_policy(server, system):
    await server.call("update", "sys/policies/password/pin", {"policy": 'length = 4 rule "charset" { charset = "12" }'})
    assert await system.follows_password_policy("pin", "1221")
    assert not await system.follows_password_policy("pin", "1234")
    assert await system.follows_password_policy("missing", "1234")
