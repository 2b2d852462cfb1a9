"""``operator copy`` for the Azure secrets engine and auth method.

OpenBao has neither, so the source is another namespace of Caveau, and Vault's raw storage entry is faked.
"""

from caveau.cli.http.client import Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.copying.servers import ServerPair
from caveau.tests.auth.microsoft import CLIENT, TENANT, azure
from caveau.tests.engines.azure.conftest import ROLES
from caveau.tests.support.peers import caveau_server

from .mounts import copy_one_mount


def test_configuration_and_roles_are_copied(monkeypatch):
    async def raw(servers, path):
        return {"logical/1/config": {"client_secret": "s3cret"}}[path]

    monkeypatch.setattr(ServerPair, "read_raw", raw)
    with caveau_server() as server, azure() as microsoft:
        root = Client(Settings(parse_address(server.address), token=server.token))
        old, new = (root.with_settings(namespace=f"{name}/") for name in ("old", "new"))
        for client in (old, new):
            root.write(f"sys/namespaces/{client.settings.namespace.strip('/')}", {})
            client.write("sys/mounts/azure", {"type": "azure"})
        endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), microsoft.address)
        old.write("azure/config", {"tenant_id": TENANT, "client_id": CLIENT, "client_secret": "s3cret", **endpoints})
        shop = microsoft.directory.add_application("shop")
        old.write("azure/roles/web", {"azure_roles": ROLES, "ttl": "1h"})
        old.write("azure/roles/kept", {"azure_roles": ROLES, "persist_app": True})
        old.write("azure/static-roles/shop", {"application_object_id": shop["id"], "defer_initial_creds": True})
        servers = copy_one_mount(old, new, "azure")
        assert servers.written == ["azure/config", "azure/roles/web"]
        assert [problem.partition(":")[0] for problem in servers.problems] == [
            "old/azure/roles/kept",
            "old/azure/static-roles/shop",
        ]
        for client in (old, new):
            client.write("sys/auth/azure", {"type": "azure"})
        old.write("auth/azure/config", {"tenant_id": TENANT, "resource": "https://shop.example.com", "retry_delay": 9})
        copy_one_mount(old, new, "auth/azure")
        assert response_data(new.read("auth/azure/config")) == response_data(old.read("auth/azure/config"))
        credentials = response_data(new.read("azure/creds/web"))
        assert not microsoft.directory.accepts(credentials["client_id"], credentials["client_secret"])
