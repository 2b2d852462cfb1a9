"""The example in ``docs/examples/home/`` sets up a home server as documented."""

from pathlib import Path

import caveau
import pytest
from caveau.common.errors import PermissionDenied
from caveau.installer.configuration import name_constraints
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.snapshotting import on_disk

from .applying import ApplyHarness

EXAMPLES = Path(caveau.__file__).parent / "docs" / "examples"


async def test_the_home_example_configures_a_new_server():
    server = await Server().start()
    home = ApplyHarness(server, EXAMPLES / "home")
    assert len(await home.apply()) > 40
    assert await home.plan() == []

    role = "auth/approle/role/gitea"
    secret_id = (await server.call("update", f"{role}/secret-id")).data["secret_id"]
    ids = {"role_id": (await server.call("read", f"{role}/role-id")).data["role_id"], "secret_id": secret_id}
    service = (await server.call("update", "auth/approle/login", ids, token="")).auth["client_token"]
    assert await home.read("services/data/gitea", service)
    with pytest.raises(PermissionDenied):
        await server.call("read", "services/data/immich", token=service)

    login = await server.call("update", "auth/userpass/login/ben", {"password": "change-me"}, token="")
    ben = login.auth["client_token"]
    assert (await home.read("family/data/shared/wifi", ben))["data"]["name"] == "Home"
    await server.call("update", "family/data/ben/diary", {"data": {"text": "secret"}}, token=ben)
    with pytest.raises(PermissionDenied):
        await server.call("read", "family/data/ann/diary", token=ben)

    await server.call("update", "pki/issue/home", {"common_name": "traefik.home.arpa"})


async def test_the_examples_keep_the_policy_and_the_ca_of_a_server_from_the_setup():
    server = await Server().start()
    ca = {"common_name": "Home CA", "key_type": "ec", "ttl": "87600h", "permitted_dns_domains": name_constraints([])[0]}
    await server.call("update", "sys/policies/acl/admin", {"policy": 'path "*" { capabilities = ["scan"] }'})
    await server.call("update", "sys/mounts/pki", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})
    await server.call("update", "pki/root/generate/internal", ca)
    await server.call("update", "sys/config/address", {"address": "https://caveau.lan:8300"})
    home = ApplyHarness(server, EXAMPLES / "home")
    kept = "sys/policies/acl/admin", "pki/config/urls", "pki/config/cluster", "pki/config/issuers"
    before = [await home.read(path) for path in kept]
    await home.apply()
    await ApplyHarness(server, EXAMPLES / "acme.yaml").apply()
    assert [await home.read(path) for path in kept] == before
    assert (await home.read("pki/config/acme"))["enabled"]
    await server.call("update", "pki/issue/home", {"common_name": "traefik.home.arpa"})


async def test_backups_are_scheduled(tmp_path: Path):
    async with on_disk("sqlite", tmp_path / "store") as server:
        home = ApplyHarness(server, EXAMPLES / "backups.yaml")
        assert len(await home.apply(snapshots=str(tmp_path))) == 1
        assert await home.plan(snapshots=str(tmp_path)) == []
