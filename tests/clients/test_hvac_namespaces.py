"""hvac with namespaces: the client's ``namespace=`` argument, and namespace management."""

from collections.abc import Callable, Iterator

import hvac
import pytest
from caveau.tests.support.peers import Server, wait_for_kv_v2
from hvac.exceptions import Forbidden, InvalidPath

pytestmark = pytest.mark.not_vault  # only its Enterprise edition has namespaces

ClientFactory = Callable[..., hvac.Client]


@pytest.fixture
def namespace_client(dev_server: Server) -> Iterator[ClientFactory]:
    """A factory for hvac clients in a namespace, which use the root token by default."""
    clients = []

    def make(namespace: str, token: str = "") -> hvac.Client:
        client = hvac.Client(url=dev_server.address, token=token or dev_server.token, namespace=namespace)
        clients.append(client)
        return client

    yield make
    for client in clients:
        client.adapter.close()


def test_secrets_are_isolated_by_namespace(
    root: hvac.Client, dev_server: Server, name: str, namespace_client: ClientFactory
) -> None:
    for path in (name, f"{name}-b"):
        assert root.sys.create_namespace(path)["data"]["path"] == f"{path}/"
        namespace_client(path).sys.enable_secrets_engine("kv", path="kv", options={"version": "2"})
        wait_for_kv_v2(dev_server, f"{path}/kv")
    namespace_client(name).secrets.kv.v2.create_or_update_secret("a", {"x": "1"}, mount_point="kv")
    assert namespace_client(name).secrets.kv.v2.read_secret_version(
        "a", mount_point="kv", raise_on_deleted_version=True
    )["data"]["data"] == {"x": "1"}
    with pytest.raises(InvalidPath):
        namespace_client(f"{name}-b").secrets.kv.v2.read_secret_version(
            "a", mount_point="kv", raise_on_deleted_version=True
        )
    assert {f"{name}/", f"{name}-b/"} <= set(root.sys.list_namespaces()["data"]["keys"])


def test_token_is_valid_only_in_its_namespace(root: hvac.Client, name: str, namespace_client: ClientFactory) -> None:
    root.sys.create_namespace(name)
    namespace_client(name).sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
    namespace_client(name).secrets.kv.v1.create_or_update_secret("a", {"x": "1"}, mount_point="kv")
    namespace_client(name).sys.create_or_update_policy("reader", 'path "kv/*" { capabilities = ["read"] }')
    token = namespace_client(name).auth.token.create(policies=["reader"])["auth"]["client_token"]
    inside = namespace_client(name, token)
    assert inside.is_authenticated()
    assert inside.secrets.kv.v1.read_secret("a", mount_point="kv")["data"] == {"x": "1"}
    with pytest.raises(Forbidden):
        namespace_client("", token).secrets.kv.v1.read_secret("a", mount_point="secret")


def test_deleting(root: hvac.Client, name: str, namespace_client: ClientFactory) -> None:
    root.sys.create_namespace(name)
    assert root.sys.delete_namespace(name)["data"] == {"status": "in-progress"}
    with pytest.raises(InvalidPath):
        namespace_client(name).sys.list_mounted_secrets_engines()
