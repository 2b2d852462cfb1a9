"""Measure read latency while the same server runs a large operation for another client.

    python benchmarks/beside.py             # about five minutes
    python benchmarks/beside.py --quick     # half a minute

The slowest read during each operation may take at most 50 ms longer than the slowest read before it. The last column is
the scheduling delay of an idle thread. If it exceeds a few ms, the machine was too busy for the results to be valid.
"""

import argparse
import http.client
import json
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from threading import local
from typing import Any

from prober import Probe, secret_name
from servers import CAVEAU, LISTENER, Server

MAX_ADDED_LATENCY_SECONDS = 0.05  # seconds
BASELINE_SECONDS = 3.0  # duration of the baseline measurement
READ_SECRET_COUNT = 100
THREADS = 8
STORES = ("sqlite", "raft")


@dataclass(frozen=True, slots=True)
class Plan:
    secrets: tuple[int, ...]
    mounts: int
    rules: int
    tokens: int


FULL = Plan(secrets=(4_000, 36_000, 100_000), mounts=1_000, rules=10_000, tokens=20_000)
QUICK = Plan(secrets=(4_000,), mounts=100, rules=10_000, tokens=1_000)


class LoadClient:
    """An API client for loading a server, with one connection per thread."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._thread_state = local()

    def request(self, method: str, path: str, body: object = None, token: str = "") -> dict[str, Any]:
        """Send a request and return the JSON response, or an empty dict for 404. Raises RuntimeError for other
        errors.
        """
        if not hasattr(self._thread_state, "connection"):
            self._thread_state.connection = http.client.HTTPConnection("127.0.0.1", self._server.port, timeout=600)
        headers = {"X-Vault-Token": token or self._server.client.token}
        self._thread_state.connection.request(
            method, f"/v1/{path}", None if body is None else json.dumps(body), headers
        )
        response = self._thread_state.connection.getresponse()
        content = response.read()
        if response.status >= 400 and response.status != 404:
            raise RuntimeError(f"{method} {path}: {response.status} {content[:500]!r}")
        payload: dict[str, Any] = json.loads(content or b"{}")
        return {} if response.status == 404 else payload

    def run_concurrently(self, work: Callable[[int], object], count: int) -> None:
        """Call ``work`` with each number below ``count``, on a thread pool."""
        with ThreadPoolExecutor(THREADS) as threads:
            for _ in threads.map(work, range(count)):
                pass

    def fill(self, mount: str, count: int) -> None:
        """Enable KV v2 at ``mount``, and write secrets."""
        self.request("POST", f"sys/mounts/{mount}", {"type": "kv-v2"})
        body = {"data": {"value": "x" * 100}}
        self.run_concurrently(lambda number: self.request("POST", f"{mount}/data/{secret_name(number)}", body), count)

    def wait_for_deletions(self) -> None:
        """Wait until the server has no pending background deletions."""
        while self.request("LIST", "sys/deletions"):
            time.sleep(0.05)


@dataclass(frozen=True, slots=True)
class Operation:
    description: str
    prepare: Callable[[], object]
    work: Callable[[], object]


def operations(client: LoadClient, plan: Plan) -> Iterable[Operation]:
    request = client.request

    def disable(path: str) -> None:
        request("DELETE", path)
        (deletion,) = request("LIST", "sys/deletions")["data"]["keys"]
        request("DELETE", f"sys/deletions/{deletion}")  # The data would otherwise be kept for a restore.
        client.wait_for_deletions()

    for count in plan.secrets:
        yield Operation(
            f"disable a mount with {count} secrets",
            lambda count=count: client.fill("large", count),  # type: ignore[misc]
            lambda: disable("sys/mounts/large"),
        )

    def fill_namespace() -> None:
        request("POST", "sys/namespaces/team")
        request("POST", "team/sys/mounts/large", {"type": "kv-v1"})
        client.run_concurrently(
            lambda number: request("POST", f"team/large/{secret_name(number)}", {"a": "b"}), plan.secrets[0]
        )

    def delete_namespace() -> None:
        request("DELETE", "sys/namespaces/team")
        while request("GET", "sys/namespaces/team"):
            time.sleep(0.05)
        client.wait_for_deletions()

    yield Operation(f"delete a namespace with {plan.secrets[0]} secrets", fill_namespace, delete_namespace)
    yield Operation(
        f"enable 20 mounts with {plan.mounts} existing",
        lambda: client.run_concurrently(
            lambda number: request("POST", f"sys/mounts/m/{number}", {"type": "kv"}), plan.mounts
        ),
        lambda: [request("POST", f"sys/mounts/new/{number}", {"type": "kv"}) for number in range(20)],
    )

    rules = "".join(f'path "kv/data/{n}" {{ capabilities = ["read"] }}\n' for n in range(plan.rules))

    def use_policy() -> None:
        request("POST", "sys/policies/acl/large", {"policy": rules})
        response = request("POST", "auth/token/create", {"policies": ["large"]})
        request("GET", "kv/data/1", token=response["auth"]["client_token"])

    yield Operation(f"write and use a policy of {plan.rules} rules", lambda: None, use_policy)

    def log_in() -> None:
        request("POST", "sys/auth/approle", {"type": "approle"})
        request("POST", "auth/approle/role/app", {"bind_secret_id": False, "token_bound_cidrs": ["127.0.0.1/32"]})
        role = request("GET", "auth/approle/role/app/role-id")["data"]
        client.run_concurrently(lambda _: request("POST", "auth/approle/login", role), plan.tokens)

    def disable_logins() -> None:
        disable("sys/auth/approle")
        while request("LIST", "sys/leases/lookup/auth/approle"):  # its tokens
            time.sleep(0.05)

    yield Operation(f"disable an auth method with {plan.tokens} tokens", log_in, disable_logins)


def _config(store: str) -> Callable[[Path, int], str]:
    def config(directory: Path, port: int) -> str:
        return f'storage "{store}" {{\n  path = "{directory}"\n}}\n' + LISTENER.format(port=port, extra="")

    return config


def slowest_read(probe: Probe, began: float, ended: float, kinds: tuple[str, ...] = ("leader", "standby")) -> float:
    """Return the duration of the slowest read in the interval, in seconds."""
    return max(took for kind in kinds for _, took, _ in probe.between(kind, began, ended))


def measure(client: LoadClient, probe: Probe, operation: Operation) -> bool:
    """Run ``operation``, print the read latency before and during it, and return whether it is within the limit."""
    operation.prepare()
    began = time.monotonic()
    time.sleep(BASELINE_SECONDS)
    middle = time.monotonic()
    operation.work()
    ended = time.monotonic()
    time.sleep(0.2)  # wait for the outstanding responses
    baseline, during = slowest_read(probe, began, middle), slowest_read(probe, middle, ended)
    passed = during <= baseline + MAX_ADDED_LATENCY_SECONDS
    print(
        f"{operation.description:50} {ended - middle:6.1f} s   {baseline * 1000:6.1f} ms   {during * 1000:6.1f} ms   "
        f"{slowest_read(probe, middle, ended, ('self',)) * 1000:6.1f} ms   "
        f"{'ok' if passed else 'TOO SLOW'}",
        flush=True,
    )
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure read latency during large operations.")
    parser.add_argument("--quick", action="store_true", help="use smaller data sets")
    parser.add_argument("--store", choices=STORES, default="raft", help="the storage backend (default: raft)")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the store under DIR, on a disk")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if a read exceeds the latency limit")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
        server = Server(replace(CAVEAU, config=_config(options.store)), Path(directory) / "server")
        try:
            server.start()
            server.initialise()
            server.unseal()
            client = LoadClient(server)
            client.fill("kv", READ_SECRET_COUNT)
            probe = Probe(
                dict.fromkeys(("leader", "standby", "write"), server.port),
                server.client.token,
                READ_SECRET_COUNT,
                Path(directory),
            )
            try:
                print(f"{'':50} {'took':>8}   {'read alone':>9}   {'beside':>9}   {'machine':>9}")
                plan = QUICK if options.quick else FULL
                passed = [measure(client, probe, operation) for operation in operations(client, plan)]
            finally:
                probe.stop()
        finally:
            server.stop()
    return 1 if options.check and not all(passed) else 0


if __name__ == "__main__":
    sys.exit(main())
