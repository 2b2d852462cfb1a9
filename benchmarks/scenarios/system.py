"""Mounts, namespaces, metrics, snapshots, and starting a server."""

from collections.abc import Iterator
from dataclasses import replace

from servers import Server
from session import Operation, Session, process_cpu_seconds, scenario


@scenario("Mounts", 20, "mounts and namespaces")
def mounts(s: Session, size: int) -> Iterator[Operation]:
    for number in range(size):
        s.mount("kv", f"m{number}")
        s.put(f"m{number}/a", a="b")
        s.get(f"m{number}/a")
        s.put(f"sys/namespaces/n{number}")
    for path in (
        "health",
        "seal-status",
        "leader",
        "mounts",
        "auth",
        "internal/ui/mounts",
        "storage/raft/configuration",
    ):
        yield Operation(f"read sys/{path}", lambda _, path=path: s.send("GET", f"sys/{path}"))
    yield Operation("metrics for Prometheus", lambda _: s.send("GET", "sys/metrics?format=prometheus"))
    yield Operation("metrics as JSON", lambda _: s.send("GET", "sys/metrics"))
    yield Operation("list the namespaces", lambda _: s.list("sys/namespaces"))
    yield Operation("path help", lambda _: s.send("GET", "sys/mounts?help=1"))
    yield Operation("tune a mount", lambda n: s.put("sys/mounts/m0/tune", description=str(n)))

    def enable(number: int) -> None:
        s.mount("kv", "new")

    yield Operation("enable a mount", enable, lambda _: s.delete("sys/mounts/new"))
    s.delete("sys/mounts/new")
    yield Operation("disable a mount", lambda _: s.delete("sys/mounts/new"), enable)
    yield Operation("create a namespace", lambda n: s.put(f"sys/namespaces/new{n}"))


def _count_start(s: Session, server: Server) -> None:
    s.ended_cpu_seconds += process_cpu_seconds(server.pid)


@scenario("Storage", 2500, "entries")
def storage(s: Session, size: int) -> Iterator[Operation]:
    s.mount("kv")
    s.each(lambda n: s.put(f"kv/{n % 50}/s{n}", password="x" * 100), range(size))
    yield Operation("save a snapshot", lambda _: s.send("GET", "sys/storage/raft/snapshot"))
    yield Operation("rotate the encryption key", lambda _: s.put("sys/rotate"))

    def restart(_: object) -> None:
        s.server.start()
        s.server.unseal()
        s.get("kv/0/s0")
        _count_start(s, s.server)

    yield Operation("restart and unseal", restart, lambda _: s.server.stop())


@scenario("Dev server", 1, "reads")
def dev_server(s: Session, size: int) -> Iterator[Operation]:
    s.server.stop()
    server = Server(replace(s.server.product, config=lambda data, port: ""), s.server.directory / "dev")
    flags = "-dev", "-dev-no-store-token", "-dev-root-token-id=root", f"-dev-listen-address=127.0.0.1:{server.port}"
    server.product = replace(server.product, command=(*server.product.command, *flags))
    server.client.token = "root"
    s.cleanup.callback(server.stop)

    def start(_: object) -> None:
        server.start()
        server.wait_for_kv_v2("secret")
        for _ in range(size):
            server.client.lookup_token()
        _count_start(s, server)

    yield Operation("start", start, lambda _: server.stop())


@scenario("Fixture", 20, "secrets")
def fixture(s: Session, size: int) -> Iterator[Operation]:
    from caveau.testing import Server as Fixture

    secrets = {f"secret/app/s{number}": {"password": "x"} for number in range(size)}
    caveau = s.cleanup.enter_context(Fixture())
    s.other_pids = [caveau._process.pid]
    yield Operation("seed", lambda _: caveau.seed(secrets), lambda _: caveau.reset(), only_caveau=True)
    caveau.mark()
    yield Operation("reset", lambda _: caveau.reset(), only_caveau=True)
    yield Operation("advance the clock", lambda _: caveau.advance(60), only_caveau=True)
    yield Operation("set up a JWT login", lambda _: caveau.jwt_auth("job"), only_caveau=True)
