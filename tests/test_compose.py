"""The services of ``docker-compose.yml``: a single server that needs no setup, and clusters on Raft and PostgreSQL."""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from caveau.tests.support import postgresql
from caveau.tests.support.containers import Composition

pytestmark = [pytest.mark.peer, pytest.mark.slow]


@pytest.fixture
def profile() -> str:
    return "cluster"


@pytest.fixture
def nodes(tmp_path: Path, profile: str) -> Iterator[Composition]:
    composition = Composition(tmp_path, profile)
    try:
        composition.create_network()
        yield composition
    finally:
        composition.down()
        print(composition.logs())  # shown if the test fails


@pytest.fixture
def postgres_service(nodes: Composition) -> Iterator[Callable[[], str]]:
    """A function that starts the service ``postgres`` and returns its password.

    This machine's PostgreSQL replaces the image, and is set up from the service's variables as the image would be.
    """
    service = nodes.services["postgres"]

    def start() -> str:
        user, name, password_path = (service.environment[f"POSTGRES_{key}"] for key in ("USER", "DB", "PASSWORD_FILE"))
        [volume] = [source for source, target, *_ in service.mounts if Path(target) == Path(password_path).parent]
        password = (nodes.volumes / volume / Path(password_path).name).read_text()
        database.psql(f"CREATE DATABASE {name}")
        database.psql("ALTER SYSTEM SET port = 5432")  # takes effect in the service's network namespace
        database.psql(f"ALTER USER {user} PASSWORD '{password}'")
        database.stop()
        database.namespace = service.namespace
        database.start(service.address)
        return password

    with postgresql.cluster() as database:
        yield start


def test_the_documented_steps_form_a_three_node_cluster(nodes: Composition) -> None:
    node1, node2, node3 = (nodes.services[name] for name in ("node1", "node2", "node3"))
    nodes.up("node1", "node2", "node3")
    nodes.until(lambda: all(node.exec("caveau", "status")[0] == 2 for node in (node1, node2, node3)))
    code, out = node1.exec("caveau", "operator", "init")
    assert code == 0, out
    keys = re.findall(r"Unseal Key \d: (\S+)", out)[:3]
    [token] = re.findall(r"Initial Root Token: (\S+)", out)

    def unseal(node) -> None:
        for key in keys:
            nodes.until(lambda key=key: node.exec("caveau", "operator", "unseal", key)[0] == 0)
        nodes.until(lambda: node.exec("caveau", "status")[0] == 0)

    for node in (node1, node2, node3):
        unseal(node)
        node.environment["VAULT_TOKEN"] = token

    def voters() -> set[str]:
        code, out = node3.exec("caveau", "operator", "raft", "list-peers", "-format=json")
        servers = json.loads(out)["data"]["config"]["servers"] if code == 0 else []
        return {server["node_id"] for server in servers if server["voter"]}

    nodes.until(lambda: voters() == {"node1", "node2", "node3"})
    assert node1.exec("caveau", "secrets", "enable", "-version=1", "kv")[0] == 0
    assert node2.exec("caveau", "kv", "put", "kv/greeting", "text=hello")[0] == 0
    assert node3.exec("caveau", "kv", "get", "-field=text", "kv/greeting") == (0, "hello")
    assert node2.exec("touch", "/etc/caveau/x")[0] != 0  # nothing is written outside the volume
    assert "uid=65532" in node2.exec("id")[1]

    assert node1.stop() == 0  # Stop the leader. Another node is elected, and node1 later rejoins with its data.
    nodes.until(lambda: node2.exec("caveau", "kv", "put", "kv/greeting", "text=bye")[0] == 0)
    nodes.up("node1")  # Its peers unseal it.
    nodes.until(lambda: node1.exec("caveau", "kv", "get", "-field=text", "kv/greeting") == (0, "bye"))


@pytest.mark.parametrize("profile", [""])
def test_the_single_service_starts_and_restarts_unattended(nodes: Composition) -> None:
    server = nodes.services["caveau"]

    def up() -> None:
        assert nodes.services["keys"].run(nodes.volumes, nodes.folder / "keys.log") == 0
        nodes.up("caveau")
        nodes.until(lambda: server.exec("caveau", "status")[0] == 0)

    def log_in() -> None:
        code, password = server.exec("cat", "/run/caveau/admin.password")
        assert code == 0
        login = ("caveau", "login", "-method=userpass", "-token-only", "-no-store", "username=admin")
        code, token = server.exec(*login, f"password={password}")
        assert code == 0, token
        server.environment["VAULT_TOKEN"] = token.strip()

    up()
    log_in()
    assert server.exec("caveau", "kv", "put", "-mount=secret", "greeting", "text=hello")[0] == 0
    assert server.stop() == 0
    up()
    log_in()
    assert server.exec("caveau", "kv", "get", "-mount=secret", "-field=text", "greeting") == (0, "hello")
    schedule = "sys/storage/raft/snapshot-auto/config/daily"
    assert server.exec("caveau", "read", "-field=keep_latest", schedule) == (0, "true")
    assert server.exec("caveau", "read", "-field=path_prefix", schedule) == (0, "/var/lib/caveau/snapshots")
    nonce = json.loads(server.exec("caveau", "operator", "generate-root", "-init", "-format=json")[1])["nonce"]
    generate = f"caveau operator generate-root -nonce={nonce} - </run/caveau/recovery.key"
    assert "Encoded Token" in server.exec("sh", "-c", generate)[1]


@pytest.mark.parametrize("profile", [""])
@pytest.mark.parametrize("files", [("unseal.key", "admin.password"), ("previous.key", "admin.password")])
def test_the_keys_of_an_existing_server_get_no_recovery_key(nodes: Composition, files: tuple[str, ...]) -> None:
    for name in files:
        (nodes.volumes / "keys" / name).write_text("ab" * 32)
    assert nodes.services["keys"].run(nodes.volumes, nodes.folder / "keys.log") == 0
    assert {file.name for file in (nodes.volumes / "keys").iterdir()} == {"unseal.key", *files}


@pytest.mark.parametrize("profile", ["postgresql"])
def test_the_documented_steps_form_a_cluster_on_postgresql(
    nodes: Composition, postgres_service: Callable[[], str]
) -> None:
    for name in ("server-keys", "postgres-password"):
        assert nodes.services[name].run(nodes.volumes, nodes.folder / f"{name}.log") == 0
    assert not (nodes.volumes / "keys" / "recovery.key").exists()
    password = postgres_service()
    servers = server1, server2, server3 = [nodes.services[name] for name in ("server1", "server2", "server3")]
    nodes.up("server1", "server2", "server3")
    nodes.until(lambda: server1.exec("caveau", "status")[0] == 2)
    code, out = server1.exec("caveau", "operator", "init")
    assert code == 0, out
    for server in servers:
        [server.environment["VAULT_TOKEN"]] = re.findall(r"Initial Root Token: (\S+)", out)

    nodes.until(lambda: server3.exec("caveau", "operator", "members")[1].count(":8201") == 3)
    nodes.until(lambda: server2.exec("caveau", "secrets", "enable", "-version=1", "kv")[0] == 0)
    save = ("caveau", "operator", "raft", "snapshot", "save", "/var/lib/caveau/backup.snap")
    nodes.until(lambda: server3.exec(*save)[0] == 0)
    assert server1.stop() == 0
    nodes.until(lambda: server2.exec("caveau", "kv", "put", "kv/greeting", "text=hello")[0] == 0)
    nodes.up("server1")
    nodes.until(lambda: server1.exec("caveau", "kv", "get", "-field=text", "kv/greeting") == (0, "hello"))
    assert password not in nodes.logs()
