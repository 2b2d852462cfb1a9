"""Random rotations whose statement arrives after a failover. It uses only the HTTP API, so it runs on any release."""

import contextlib
import random
import secrets
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server_sealed, free_port
from caveau.tests.support.waiting import until

from .services import FIRST_PASSWORD, Delay, Service

_CONFIG = """
storage "raft" {
  path    = "$HOME"
  node_id = "%(name)s"
  %(join)s
}
listener "tcp" {
  address         = "127.0.0.1:$PORT"
  cluster_address = "127.0.0.1:%(cluster_port)d"
  tls_disable     = true
}
api_addr      = "http://127.0.0.1:$PORT"
cluster_addr  = "https://127.0.0.1:%(cluster_port)d"
disable_mlock = true
"""
_PASSWORD_MODIFY_OID = b"1.3.6.1.4.1.4203.1.11.1"
# What happens after the failover, in this order. Any request makes the new active node log in as the root user.
_ORDERS = (("repeat", "arrive"), ("arrive", "repeat"), ("use", "arrive"), ("use", "arrive", "repeat"))


@contextlib.contextmanager
def two_nodes(program: Sequence[str]) -> Iterator[list[Api]]:
    with contextlib.ExitStack() as stack:

        def start(name: str, join: str = "") -> Api:
            config = _CONFIG % {"name": name, "join": join, "cluster_port": free_port()}
            return Api(stack.enter_context(caveau_server_sealed(config, program=program)))

        first = start("a")
        keys = first.write("sys/init", {"secret_shares": 1, "secret_threshold": 1}).body
        first.write("sys/unseal", share := {"key": keys["keys"][0]})
        second = start("b", f'retry_join {{ leader_api_addr = "{first.server.address}" }}')
        nodes = [Api(replace(node.server, token=keys["root_token"])) for node in (first, second)]
        until(lambda: first.call("GET", "sys/health").ok)
        nodes[0].write("sys/storage/raft/autopilot/configuration", {"server_stabilization_time": "1s"})
        until(lambda: second.call("POST", "sys/unseal", share).body.get("sealed") is False)
        until(
            lambda: all(each["voter"] for each in nodes[0].read("sys/storage/raft/configuration")["config"]["servers"])
        )
        yield nodes


@dataclass
class Target:
    """``probe`` returns a value that changes with each rotation, or None if Caveau has no password that works."""

    kind: str
    rotation_path: str
    delay: Delay
    probe: Callable[[Api], str | None]


class Failovers:
    def __init__(self, nodes: list[Api], services: dict[str, Service], seed: int) -> None:
        self.nodes, self.services, self.random = nodes, services, random.Random(seed)
        self.violations: dict[str, str] = {}  # an example of each kind
        for name in ("postgresql", "ldap"):
            nodes[0].write(f"sys/mounts/{name}", {"type": services[name].engine})
            for path, settings in services[name].settings.items():
                nodes[0].write(f"{name}/{path}", settings)

    def run(self, rounds: int) -> None:
        """Each round is one failover. Any four in a row give each kind of account each order of events."""
        orders = [self.random.sample(_ORDERS, len(_ORDERS)) for _ in range(3)]
        for number in range(rounds):
            targets = [self._root_user(), self._static_role("postgresql"), self._static_role("ldap")]
            with ThreadPoolExecutor(len(targets)) as pool:
                try:
                    self._interrupt(targets, pool)
                    for target, order in zip(targets, orders, strict=True):
                        self._continue(target, order[number % len(order)])
                finally:
                    for target in targets:
                        target.delay.may_arrive.set()

    def _interrupt(self, targets: list[Target], pool: ThreadPoolExecutor) -> None:
        for target in targets:
            pool.submit(self.nodes[0].call, "POST", target.rotation_path)
            until(target.delay.is_held.is_set)
        self.nodes[0].write("sys/step-down")
        self.nodes.reverse()
        until(lambda: self.nodes[0].call("GET", "sys/health").status == 200)

    def _continue(self, target: Target, order: Sequence[str]) -> None:
        api = self.nodes[0]
        for event in order:
            if event == "arrive":
                target.delay.deliver()
            elif event == "use":
                self._probe(target, order)
            else:
                before = self._probe(target, order)
                if not api.call("POST", target.rotation_path).ok:
                    self.violations.setdefault(f"the repeated rotation of {target.kind} fails", str(order))
                elif before and before == self._probe(target, order):
                    self.violations.setdefault(f"a rotation keeps the known password of {target.kind}", str(order))
        self._probe(target, order)

    def _probe(self, target: Target, order: Sequence[str]) -> str | None:
        if (password := target.probe(self.nodes[0])) is None:
            self.violations.setdefault(f"the password of {target.kind} does not work after {', '.join(order)}", "")
        return password

    def _add_account(self, service: Service) -> str:
        service.add_account(name := f"user{secrets.token_hex(6)}")  # The services outlive a sequence.
        return name

    def _static_role(self, mount: str) -> Target:
        service = self.services[mount]
        name, suffix = self._add_account(service), "" if mount == "ldap" else "s"
        role = {"username": name, "rotation_period": "720h"} | ({} if mount == "ldap" else {"db_name": "db"})
        self.nodes[0].write(f"{mount}/static-role{suffix}/{name}", role)

        def probe(api: Api) -> str | None:
            password = api.read(f"{mount}/static-cred{suffix}/{name}")["password"]
            return password if service.accepts(name, password) else None

        delay = service.gate.delay(_PASSWORD_MODIFY_OID if mount == "ldap" else b"ALTER ROLE", name.encode())
        return Target(f"a static role of {mount}", f"{mount}/rotate-role/{name}", delay, probe)

    def _root_user(self) -> Target:
        service = self.services["postgresql"]
        name = self._add_account(service)
        url = f"postgres://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{service.gate.port}/postgres?sslmode=disable"
        login = {"connection_url": url, "username": name, "password": FIRST_PASSWORD}
        self.nodes[0].write(f"postgresql/config/{name}", service.settings["config/db"] | login)
        self.nodes[0].write(f"postgresql/roles/{name}", {"db_name": name, "creation_statements": "SELECT 1"})

        def probe(api: Api) -> str | None:
            service.gate.close_connections()  # An open one would hide a wrong password.
            return "" if api.call("GET", f"postgresql/creds/{name}").ok else None

        return Target(
            "a root user", f"postgresql/rotate-root/{name}", service.gate.delay(b"ALTER ROLE", name.encode()), probe
        )
