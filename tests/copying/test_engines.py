"""What ``operator copy`` writes for engines that only Vault has. The source server is faked."""

import asyncio
import json

import pytest
from caveau.cli.http.async_api import HttpApi
from caveau.cli.http.client import Client
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.copying.namespaces import sync_mount
from caveau.copying.plugins import copy_plugins
from caveau.copying.servers import RestrictionLost, ServerPair
from caveau.server.apply.api_schema import ApiSchema
from caveau.tests.auth.google import WEB, google
from caveau.tests.auth.loopback import only_loopback
from caveau.tests.support.peers import REFUSING_ADDRESS, caveau_server

from .mounts import copy_one_mount


class FakeVault(Client):
    """A fake client that returns canned Vault responses by path, and describes the same API as ``new``."""

    def __init__(self, responses, new=None):
        super().__init__(Settings(parse_address(f"http://{REFUSING_ADDRESS}")))
        self.responses = responses
        self.request_data = new and new.request_data

    def read(self, path, query=None):
        return {"data": self.responses[path]} if path in self.responses else None

    list = read

    def with_settings(self, **_):
        return self


class WriteIgnoringVault(FakeVault):
    """A fake server that accepts every write without a warning."""

    def write(self, path, data, **_):
        return None


def test_a_role_that_allows_more_than_before_is_reported():
    data = {"auth/approle/role/web": {"bound_cidrs": ["::1"]}}
    servers = ServerPair(HttpApi(FakeVault({})), HttpApi(WriteIgnoringVault(data)), allow_lost_restrictions=True)
    written = {"requestBody": {"content": {"application/json": {"schema": {"properties": {"policies": {}}}}}}}
    servers.target_description = ApiSchema({"paths": {"/auth/approle/role/{name}": {"post": written}}})
    role = {"allowed_days": ["monday"], "bound_to": "", "bound_cidrs": ["::1"], "color": "red"}
    asyncio.run(servers.write_verified("auth/approle/role/web", role))
    assert servers.problems == [
        "auth/approle/role/web: it is more permissive on the new server, which dropped allowed_days",
        "auth/approle/role/web: the new server dropped color",
    ]


class MaxTtlDroppingVault(FakeVault):
    """A fake server that describes no fields, and stores everything except ``max_ttl``."""

    def write(self, path, data, **_):
        self.responses[path] = {name: value for name, value in data.items() if name != "max_ttl"}

    def delete(self, path):
        del self.responses[path]


@pytest.mark.parametrize("before", [{}, {"roles/web": {"policies": ["reader"]}}])
def test_a_write_is_undone_if_reading_it_back_shows_a_lost_restriction(before):
    new = MaxTtlDroppingVault(dict(before))
    with pytest.raises(RestrictionLost, match="does not keep max_ttl"):
        asyncio.run(
            ServerPair(HttpApi(FakeVault({})), HttpApi(new)).write_verified(
                "roles/web", {"policies": ["admin"], "max_ttl": 60}
            )
        )
    assert new.responses == before


def test_the_max_ttl_of_the_token_mount_is_copied():
    tune_path = "sys/mounts/auth/token/tune"
    data = {"default_lease_ttl": 2764800, "max_lease_ttl": 3600}  # the default TTL is the server's
    written = []

    class New(FakeVault):
        def write(self, path, data, **_):
            written.append((path, data))
            self.responses[path] |= data
            return {}

    servers = ServerPair(
        HttpApi(FakeVault({tune_path: data})), HttpApi(New({tune_path: {**data, "max_lease_ttl": 2764800}}))
    )
    mount = {"type": "token", "config": {"default_lease_ttl": 0, "max_lease_ttl": 3600}}
    asyncio.run(sync_mount(servers, "auth/token", mount, mount))
    assert written == [(tune_path, {"max_lease_ttl": 3600})]


def test_registered_plugins_are_copied_in_all_versions():
    written = {}

    class New(FakeVault):
        def write(self, path, data, **_):
            written[path, data.get("version")] = data
            return {}

    class OldCatalog(FakeVault):
        def read(self, path, query=None):
            return super().read(f"{path}?{query['version']}" if query else path)

    builtin = {"type": "secret", "name": "kv", "version": "v1", "builtin": True}
    listed = [
        builtin,
        *({"type": "auth", "name": "kerberos", "version": version, "sha256": "5e"} for version in ("", "v2")),
    ]
    data = {"command": "k", "args": ["a"], "sha256": "5e", "builtin": False, "name": "kerberos"}
    path = "sys/plugins/catalog/auth/kerberos"
    old = {"sys/plugins/catalog": {"detailed": listed}, path: data, f"{path}?v2": {**data, "version": "v2"}}
    servers = ServerPair(HttpApi(OldCatalog(old)), HttpApi(New({})))
    asyncio.run(copy_plugins(servers))
    first = {"command": "k", "args": ["a"], "sha256": "5e"}
    assert written == {(path, None): first, (path, "v2"): {**first, "version": "v2"}}
    assert not servers.problems


def test_consul_is_copied_with_its_token():
    responses = {
        "consul/config/access": {"address": "127.0.0.1:1", "scheme": "https"},
        "sys/raw/logical/1/config/access": {
            "value": '{"address": "127.0.0.1:1", "scheme": "https", "token": "T", "ca_cert": "", "client_key": ""}'
        },
        "consul/roles": {"keys": ["web"]},
        "consul/roles/web": {
            "consul_policies": ["reader"], "lease": 600, "ttl": 600, "max_ttl": 0, "token_type": "client",
            "local": False, "consul_namespace": "", "partition": "",
        },
    }  # fmt: skip
    with caveau_server() as running:
        new = Client(Settings(parse_address(running.address), token=running.token))
        new.write("sys/mounts/consul", {"type": "consul"})
        first, second = (copy_one_mount(FakeVault(responses, new), new, "consul") for _ in range(2))
        assert not first.problems
        assert new.read("consul/config/access")["data"]["scheme"] == "https"
        role = new.read("consul/roles/web")["data"]
        assert (role["consul_policies"], role["ttl"]) == (["reader"], 600)
        assert "consul/roles/web" in first.written
        assert "consul/roles/web" not in second.written


def test_access_to_google_cloud_is_copied():
    """A roleset gets its own service account on the new server."""
    bindings = {"//cloudresourcemanager.googleapis.com/projects/shop": ["roles/viewer", "roles/browser"]}
    accounts = {"service_account_project": "shop", "secret_type": "access_token", "token_scopes": ["a"]}
    with only_loopback(GOOGLE_APPLICATION_CREDENTIALS=""), google() as cloud, caveau_server() as running:
        cloud.add_policy("cloudresourcemanager/v3/projects/shop")
        endpoints = cloud.endpoints("cloudresourcemanager", "iam")
        responses = {
            "gcp/config": {"ttl": 60, "max_ttl": 0, "custom_endpoint": endpoints},
            "sys/raw/logical/1/config": {"value": json.dumps({"CredentialsRaw": cloud.credentials()})},
            "gcp/roleset": {"keys": ["web"]},
            "gcp/roleset/web": {**accounts, "service_account_email": "old@shop", "bindings": bindings},
            "gcp/static-account": {"keys": ["web"]},
            "gcp/static-account/web": {**accounts, "service_account_email": WEB},
            "gcp/impersonated-account": {"keys": ["web"]},
            "gcp/impersonated-account/web": {"service_account_email": WEB, "token_scopes": ["a"], "ttl": 0,
                                             "service_account_project": "shop"},
        }  # fmt: skip
        new = Client(Settings(parse_address(running.address), token=running.token))
        new.write("sys/mounts/gcp", {"type": "gcp"})
        first, second = (copy_one_mount(FakeVault(responses, new), new, "gcp") for _ in range(2))
        assert not first.problems + second.problems
        assert "gcp/roleset/web" in first.written
        assert "gcp/roleset/web" not in second.written
        roleset = new.read("gcp/roleset/web")["data"]
        assert roleset["bindings"].keys() == bindings.keys()
        assert roleset["service_account_email"] in cloud.accounts
        for path in ("roleset", "static-account"):
            assert new.read(f"gcp/{path}/web/token")["data"]["token"].startswith("ya29.")
        assert new.read("gcp/impersonated-account/web")["data"]["service_account_email"] == WEB
