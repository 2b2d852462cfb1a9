"""A restore lists the credentials whose leases it discards."""

import pytest
from caveau.server.snapshots.lost_leases import LostLeases
from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.engines.kubernetes.conftest import populate
from caveau.tests.engines.kubernetes.test_credentials import BOUND, EXISTING, create
from caveau.tests.server.interleaving import run_after
from caveau.tests.server.leasing import issue_lease, mount
from caveau.tests.support.problems import appears

from .snapshotting import KINDS, on_disk, restore, save

LIST = "sys/problems/abandoned-credentials"


@pytest.fixture(params=KINDS)
async def server(request, tmp_path):
    async with on_disk(request.param, tmp_path / "data") as server:
        await mount(server)
        yield server


async def abandoned(server):
    return {each["lease_id"] for each in (await server.call("read", LIST)).data["credentials"]}


async def test_the_list_has_the_newer_leases_until_a_restore_brings_them_back(server):
    await issue_lease(server)
    earlier = await save(server)
    newer = await issue_lease(server)
    later = await save(server)
    for _ in range(2):
        await restore(server, earlier)
        assert await abandoned(server) == {newer}
        await appears(server.core, "abandoned_credentials", newer)
    await restore(server, later)
    assert not await abandoned(server)


async def test_tokens_and_certificates_are_not_listed(server):
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.call("update", "pki/root/generate/internal", {"common_name": "ca", "key_type": "ec"})
    await server.call("update", "pki/roles/a", {"allow_any_name": True, "key_type": "ec", "generate_lease": True})
    snapshot = await save(server)
    await server.token(["default"])
    assert (await server.call("update", "pki/issue/a", {"common_name": "a", "ttl": "1h"})).lease_id
    await restore(server, snapshot)
    assert not await abandoned(server)


@pytest.fixture
def kubernetes():
    with kubernetes_api() as api:
        yield populate(api)


async def test_only_created_kubernetes_objects_are_listed_and_by_name(server, kubernetes):
    config = {"kubernetes_host": kubernetes.address, "kubernetes_ca_cert": kubernetes.ca}
    await server.call("update", "sys/mounts/kubernetes", {"type": "kubernetes"})
    await server.call(
        "update", "kubernetes/config", config | {"service_account_jwt": kubernetes.token("caveau", "caveau")}
    )
    snapshot = await save(server)
    await create(server, EXISTING)
    await server.call("delete", "kubernetes/roles/r")
    account = (await create(server, BOUND)).data["service_account_name"]
    await restore(server, snapshot)
    (credential,) = (await server.call("read", LIST)).data["credentials"]
    assert f"/namespaces/shop/serviceaccounts/{account}" in credential["name"]


async def test_a_lease_that_is_issued_during_the_restore_is_listed(server, monkeypatch):
    snapshot, issued = await save(server), set()

    async def issue():
        issued.add(await issue_lease(server))

    run_after(monkeypatch, LostLeases, "compare", issue)
    await restore(server, snapshot)
    assert await abandoned(server) == issued != set()


async def test_the_list_waits_for_the_unseal_of_another_clusters_snapshot(server, tmp_path):
    id_ = await issue_lease(server)
    async with on_disk(KINDS[0], tmp_path / "other") as other:
        await restore(server, await save(other), force=True)
    server.keys, server.root = other.keys, other.root
    await server.unseal()
    assert await abandoned(server) == {id_}
