"""Real PostgreSQL, Redis and OpenLDAP servers. Caveau reaches each through a gate, and the test logs in directly."""

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import ldap3
import redis
from caveau.tests.auth.directory import BASE, GROUPS, MANAGER, MANAGER_PASSWORD, PEOPLE, directory
from caveau.tests.support.databases import redis_server
from caveau.tests.support.postgresql import cluster

_PLACE = f"ou=services,{BASE}"
_ACCOUNT = f"uid={{{{.Username}}}},{_PLACE}"
_MEMBERSHIP = f"dn: cn=staff,{GROUPS}\nchangetype: modify\n%s: member\nmember: {_ACCOUNT}\n"
_CREATION = (
    f"dn: {_ACCOUNT}\nobjectClass: inetOrgPerson\ncn: a\nsn: a\nuserPassword: {{{{.Password}}}}\n\n"
    + _MEMBERSHIP % "add"
)
_DELETIONS = {
    "app": f"{_MEMBERSHIP % 'delete'}\ndn: {_ACCOUNT}\nchangetype: delete",
    "locking": f"dn: {_ACCOUNT}\nchangetype: modify\ndelete: userPassword\n-\ndelete: description\n-",
    "mistyped": f"{_MEMBERSHIP % 'delete'}\ndn: {_ACCOUNT.replace('services', 'service')}\nchangetype: delete",
}
BROKEN_ROLE = "mistyped"
_MAX_DELAY_SECONDS = 120
FIRST_PASSWORD = "first"


class Delay:
    """A message that is held back on its way to a service."""

    def __init__(self, markers: tuple[bytes, ...]) -> None:
        self.markers = markers
        self.is_held, self.may_arrive, self.has_arrived = threading.Event(), threading.Event(), threading.Event()

    def deliver(self) -> None:
        """Let the message arrive, and wait until the service has responded."""
        self.may_arrive.set()
        assert self.has_arrived.wait(_MAX_DELAY_SECONDS)


class Gate(socketserver.ThreadingTCPServer):
    """A TCP relay. While it is down, it closes all connections, as a stopped service does."""

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port, self.is_up, self._upstream, self._clients = self.server_address[1], True, port, set()
        self._delays: list[Delay] = []

    def delay(self, *markers: bytes) -> Delay:
        """Hold back the next message to the service that contains all of ``markers``."""
        self._delays.append(delay := Delay(markers))
        return delay

    def _take_delay(self, data: bytes) -> Delay | None:
        delay = next((each for each in self._delays if all(marker in data for marker in each.markers)), None)
        if delay is not None:
            self._delays.remove(delay)
        return delay

    def set_up(self, is_up: bool) -> None:
        self.is_up = is_up
        if not is_up:
            self.close_connections()

    def close_connections(self) -> None:
        """A delayed message is still delivered."""
        for client in list(self._clients):
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def finish_request(self, request, client_address) -> None:
        self._clients.add(request)
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self._upstream)) as upstream:
            other = {request: upstream, upstream: request}
            for side in other:
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while self.is_up:
                source = select.select(list(other), [], [])[0][0]
                if not (data := source.recv(1 << 16)):
                    break
                if source is request and (delay := self._take_delay(data)):
                    delay.is_held.set()
                    delay.may_arrive.wait(_MAX_DELAY_SECONDS)
                    upstream.sendall(data)
                    upstream.recv(1 << 16)
                    delay.has_arrived.set()
                    break
                other[source].sendall(data)
        self._clients.discard(request)


@dataclass(frozen=True)
class Service:
    """``settings`` are the writes that configure a mount, and ``role_path`` is that of its roles.

    ``add_account`` creates an account with ``FIRST_PASSWORD``, and ``move`` moves one to another place. Both bypass
    Caveau.
    """

    engine: str
    gate: Gate
    settings: dict[str, dict]
    role_path: str
    roles: dict[str, dict]
    accepts: Callable[[str, str], bool]
    add_account: Callable[[str], None] | None = None
    move: Callable[[str], None] | None = None


@contextlib.contextmanager
def _gate(port: int) -> Iterator[Gate]:
    with Gate(port) as gate:
        threading.Thread(target=gate.serve_forever, args=(0.05,)).start()
        try:
            yield gate
        finally:
            gate.set_up(False)
            gate.shutdown()


def _database(gate: Gate, connection: dict, statements: str, accepts: Callable[[str, str], bool]) -> Service:
    settings = {"config/db": {"allowed_roles": "*", "verify_connection": False, **connection}}
    roles = {"app": {"db_name": "db", "creation_statements": statements}}
    return Service("database", gate, settings, "roles", roles, accepts)


@contextlib.contextmanager
def postgresql_service() -> Iterator[Service]:
    with cluster() as server, _gate(server.port) as gate:

        def accepts(username, password):
            output = server.run("psql", "-XAtc", "SELECT 42", server.url("postgres", username, password), check=False)
            assert output == "42\n" or "FATAL" in output, output
            return output == "42\n"

        url = server.url("postgres").replace(f":{server.port}/", f":{gate.port}/") + "?sslmode=disable"
        connection = {"plugin_name": "postgresql-database-plugin", "connection_url": url}
        # Without VALID UNTIL, only a revocation ends the user.
        service = _database(gate, connection, """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'""", accepts)
        yield replace(
            service, add_account=lambda name: server.psql(f"CREATE ROLE {name} LOGIN PASSWORD '{FIRST_PASSWORD}'")
        )


@contextlib.contextmanager
def redis_service() -> Iterator[Service]:
    with redis_server() as server, _gate(server.settings["port"]) as gate:

        def accepts(username, password):
            connection = redis.Connection("127.0.0.1", server.settings["port"], username=username, password=password)
            try:
                connection.connect()
            except redis.AuthenticationError:
                return False
            finally:
                connection.disconnect()
            return True

        connection = {"plugin_name": "redis-database-plugin", **server.settings, "port": gate.port}
        yield _database(gate, connection, '["~*", "+@read", "+@connection"]', accepts)


@contextlib.contextmanager
def ldap_service(home: Path) -> Iterator[Service]:
    with directory(home) as server, _gate(server.port) as gate:
        places = {}  # of the moved accounts

        def add_account(name):
            with server.admin() as admin:
                values = {"cn": name, "sn": name, "userPassword": FIRST_PASSWORD}
                assert admin.add(f"uid={name},{_PLACE}", "inetOrgPerson", values), admin.result

        def move(name):
            with server.admin() as admin:
                assert admin.modify_dn(f"uid={name},{_PLACE}", f"uid={name}", new_superior=PEOPLE), admin.result
            places[name] = PEOPLE

        def accepts(username, password):
            address = ldap3.Server(server.url, get_info=ldap3.NONE)
            connection = ldap3.Connection(address, f"uid={username},{places.get(username, _PLACE)}", password)
            is_bound = connection.bind()
            connection.unbind()
            return is_bound

        config = {"url": f"ldap://127.0.0.1:{gate.port}", "binddn": MANAGER, "bindpass": MANAGER_PASSWORD}
        config |= {"userdn": _PLACE, "userattr": "uid"}
        roles = {name: {"creation_ldif": _CREATION, "deletion_ldif": ldif} for name, ldif in _DELETIONS.items()}
        yield Service("ldap", gate, {"config": config}, "role", roles, accepts, add_account, move)
