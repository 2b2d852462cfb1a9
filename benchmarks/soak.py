"""Measure the memory of Caveau and OpenBao under steady work whose results all expire within two minutes.

    python benchmarks/soak.py              # 300,000 requests for each product, in at least 25 minutes
    python benchmarks/soak.py --previous   # also the last release
    python benchmarks/soak.py --nodes 3    # clusters instead of single Raft nodes

The live data stays the same size, so the memory should level off.
"""

import argparse
import base64
import json
import random
import socket
import sys
import tempfile
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from clusters import Cluster
from machine import describe_machine
from servers import CAVEAU, OPENBAO, anonymous_memory, enable_kv_v2, previous_release

_TARGET_BYTES = 70 * 10**6
_SAMPLES = 10
_SETUP: Mapping[str, Mapping[str, object]] = {
    "sys/mounts/transit": {"type": "transit"},
    "transit/keys/key": {"derived": True},
    "sys/mounts/pki": {"type": "pki"},
    "pki/root/generate/internal": {"common_name": "Test CA", "key_type": "ec"},
    "pki/roles/host": {"allow_any_name": True, "key_type": "ec", "no_store": True},
    "sys/auth/approle": {"type": "approle"},
    "sys/policies/acl/app": {"policy": 'path "secret/*" { capabilities = ["create", "update", "read"] }'},
    "auth/approle/role/app": {"token_policies": "app", "token_ttl": "90s"},
}


class Client:
    """Sends each request on a new connection to a random node."""

    def __init__(self, cluster: Cluster) -> None:
        self.requests = self.retries = 0
        self._servers = cluster.servers
        self._random = random.Random(0)
        leader = cluster.leader()
        self._root = leader.client.token
        enable_kv_v2(leader, "secret")
        for path, body in _SETUP.items():
            leader.client.write_data(path, data=dict(body))
        approle = leader.client.auth.approle
        secret_id = approle.generate_secret_id("app")["data"]["secret_id"]
        self._login = approle.read_role_id("app")["data"] | {"secret_id": secret_id}

    def run_round(self, n: int) -> None:
        token = self._call("POST", "auth/approle/login", self._login)["auth"]["client_token"]
        secret = f"secret/data/key{n % 20}"
        self._call("POST", secret, {"data": {"n": n}}, token)
        self._call("GET", secret, token=token)
        self._call("GET", f"secret/data/missing{n}", token=token, expected=(404,))
        self._call("GET", secret, token=f"hvs.wrong{n}", expected=(403,))
        self._call("GET", secret, token=token, wrap=True)
        self._call("POST", "cubbyhole/note", {"n": n}, token)
        context = base64.b64encode(b"%d" % n).decode()
        self._call("POST", "transit/encrypt/key", {"plaintext": "eA==", "context": context})
        with socket.create_connection(("127.0.0.1", self._random.choice(self._servers).port)) as abandoned:
            abandoned.sendall(b"POST /v1/sys/health HTTP/1.1\r\nContent-Le")
        if n % 5 == 0:
            self._call("POST", "pki/issue/host", {"common_name": f"host{n}.test", "ttl": "60s"})
            self._call("POST", f"sys/policies/acl/p{n}", {"policy": f'path "x{n}/*" {{ capabilities = ["read"] }}'})
            child = self._call("POST", "auth/token/create", {"policies": [f"p{n}"], "ttl": "60s"})
            self._call("GET", "auth/token/lookup-self", token=child["auth"]["client_token"])
            self._call("DELETE", f"sys/policies/acl/p{n}")
        if n % 20 == 0:
            self._call("POST", f"sys/mounts/m{n}", {"type": "kv"})
            self._call("POST", f"m{n}/a", {"a": "b"})
            self._call("DELETE", f"sys/mounts/m{n}")

    def _call(
        self,
        method: str,
        path: str,
        body: object = None,
        token: str = "",
        *,
        expected: tuple[int, ...] = (200, 204),
        wrap: bool = False,
    ) -> Any:
        """Return the response. An unexpected one is retried, because a standby may not have the latest write yet."""
        headers = {"X-Vault-Token": token or self._root} | ({"X-Vault-Wrap-TTL": "30"} if wrap else {})
        self.requests += 1
        deadline = time.monotonic() + 20
        while True:
            server = self._random.choice(self._servers)
            with closing(server.connect()) as connection:
                connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body), headers)
                response = connection.getresponse()
                text = response.read()
            if response.status in expected:
                return json.loads(text or "{}")
            if time.monotonic() > deadline:
                raise RuntimeError(f"{server.name} answered {method} {path} with {response.status}: {text[:200]!r}")
            self.retries += 1
            time.sleep(0.002)


def soak(clusters: list[Cluster], requests: int, rate: float) -> int:
    """Print the private memory of each cluster's largest node, and return the last cluster's maximum in bytes.

    The clusters run each round together, so that all have the same number of live tokens.
    """
    clients = [Client(cluster) for cluster in clusters]
    print(f"| Requests | Minutes | {' | '.join(f'{cluster.name}, MiB' for cluster in clusters)} |")
    print("|---" * (len(clusters) + 2) + "|")
    began, rounds, maximum = time.monotonic(), 0, 0
    with ThreadPoolExecutor(len(clients)) as threads:
        for sample in range(_SAMPLES + 1):
            goal = requests * sample // _SAMPLES
            while clients[0].requests < goal:
                round_began, sent = time.monotonic(), clients[0].requests
                list(threads.map(Client.run_round, clients, [rounds] * len(clients)))
                rounds += 1
                time.sleep(max(0, round_began + (clients[0].requests - sent) / rate - time.monotonic()))
            sizes = [max(anonymous_memory(server.pid) for server in cluster.servers) for cluster in clusters]
            maximum = max(maximum, sizes[-1])
            cells = " | ".join(f"{size / 2**20:.1f}" for size in sizes)
            print(f"| {goal:,} | {(time.monotonic() - began) / 60:.1f} | {cells} |", flush=True)
    print("retries:", *(f"{cluster.name}={client.retries}" for cluster, client in zip(clusters, clients, strict=True)))
    return maximum


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure the memory of Caveau and OpenBao under steady work.")
    parser.add_argument("--quick", action="store_true", help="send only 3,000 requests")
    parser.add_argument("--previous", action="store_true", help="also measure the last release of Caveau")
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1, help="the size of each cluster")
    parser.add_argument("--rate", type=float, default=200, metavar="N", help="send at most N requests per second")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if Caveau exceeds 70 MB")
    options = parser.parse_args()
    products = [OPENBAO, *([previous_release()] if options.previous else []), CAVEAU]
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as temporary, ExitStack() as cleanup:
        directory = Path(temporary).absolute()
        print("  ".join(f"{name}={value}" for name, value in describe_machine(directory).items()))
        clusters = [Cluster(product, directory / product.name, options.nodes, audit=True) for product in products]
        for cluster in clusters:
            cleanup.callback(cluster.stop)
            cluster.form()
        maximum = soak(clusters, 3_000 if options.quick else 300_000, options.rate)
    return 1 if options.check and maximum > _TARGET_BYTES else 0


if __name__ == "__main__":
    sys.exit(main())
