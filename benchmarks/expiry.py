"""Compare the CPU time of an idle server that watches expiry dates with that of the last release.

    python benchmarks/expiry.py            # 100,000 secrets and 100,000 certificates; about 20 minutes
    python benchmarks/expiry.py --quick    # 1,000 of each; about four minutes

The last release writes the data, and is measured first. This version then opens the same storage, scans it once, and is
measured after a restart. Each secret has an ``expires`` date, and each certificate has its own name.
"""

import argparse
import json
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from servers import CAVEAU, Product, Server, previous_release

CONNECTIONS = 16
SETTLING_SECONDS = 20
MAX_EXTRA_MS_PER_MINUTE = 30  # three ticks of the clock that measures CPU time
SCAN_TIMEOUT_SECONDS = 1800


def without_scrub(product: Product) -> Product:
    """The daily check of the storage begins a minute after each start, and would dominate the measurement."""
    return replace(product, config=lambda *place: "storage_scrub_interval = 0\n" + product.config(*place))


def post_many(server: Server, count: int, request: Callable[[int], tuple[str, object]]) -> None:
    """Send ``count`` requests, whose path and body ``request`` returns for each number."""

    def send(first: int) -> None:
        with closing(server.connect()) as connection:
            connection.timeout = 120
            for path, body in map(request, range(first, count, CONNECTIONS)):
                connection.request("POST", f"/v1/{path}", json.dumps(body), {"X-Vault-Token": server.client.token})
                response = connection.getresponse()
                text = response.read()
                assert response.status < 300, text

    with ThreadPoolExecutor(CONNECTIONS) as threads:
        list(threads.map(send, range(CONNECTIONS)))


def fill(server: Server, count: int) -> None:
    """Store ``count`` healthy secrets and certificates, and one of each that is due."""
    write = server.client.write_data
    write("sys/mounts/secret", data={"type": "kv-v2"})
    write("sys/mounts/pki", data={"type": "pki", "config": {"max_lease_ttl": "87600h"}})
    write("pki/root/generate/internal", data={"common_name": "Root", "key_type": "ec", "ttl": "87600h"})
    role = {"allow_any_name": True, "key_type": "ec"}
    write("pki/roles/app", data=role | {"ttl": "2160h"})
    write("pki/roles/due", data=role | {"ttl": "24h", "not_before_duration": "240h"})
    write("pki/issue/due", data={"common_name": "due.example"})
    write("secret/metadata/due", data={"custom_metadata": {"expires": "2020-01-01"}})
    post_many(server, count, lambda n: (f"secret/metadata/{n}", {"custom_metadata": {"expires": "2099-01-01"}}))
    post_many(server, count, lambda n: ("pki/issue/app", {"common_name": f"{n}.example"}))


def restart(server: Server) -> None:
    server.stop()
    server.start()
    server.unseal()


def idle_ms_per_minute(server: Server, minutes: int) -> float:
    restart(server)
    time.sleep(SETTLING_SECONDS)
    before = server.cpu_seconds()
    time.sleep(60 * minutes)
    return (server.cpu_seconds() - before) * 1000 / minutes


def scan_cpu_seconds(server: Server) -> float:
    """Watch the certificates, wait until the two due objects are listed, and dismiss them."""
    before, deadline = server.cpu_seconds(), time.monotonic() + SCAN_TIMEOUT_SECONDS
    server.client.write_data("pki/config/expiry", data={"enabled": True})
    problems: list[dict[str, str]] = []
    while not problems and time.monotonic() < deadline:
        time.sleep(1)
        listed = server.client.read("sys/problems")["data"]["problems"]
        problems = [problem for problem in listed if problem["kind"].endswith("_expiry")]
    assert len(problems) == 2, problems
    for problem in problems:
        server.client.delete(problem["dismiss_path"])
    return server.cpu_seconds() - before


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--quick", action="store_true", help="run a shorter benchmark, with less reliable results")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the store under DIR")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if the target is missed")
    options = parser.parse_args()
    count, minutes = (1000, 1) if options.quick else (100_000, 2)
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
        server = Server(without_scrub(previous_release()), Path(directory))
        try:
            server.start()
            server.initialise()
            server.unseal()
            fill(server, count)
            print(f"{count:,} secrets and {count:,} certificates", flush=True)
            previous = idle_ms_per_minute(server, minutes)
            print(f"idle, {server.name}: {previous:.0f} ms of CPU time per minute", flush=True)
            server.product = without_scrub(CAVEAU)
            restart(server)
            print(f"scan at the upgrade: {scan_cpu_seconds(server):.1f} s of CPU time", flush=True)
            current = idle_ms_per_minute(server, minutes)
            print(f"idle, this version: {current:.0f} ms of CPU time per minute")
        finally:
            server.stop()
    return 1 if options.check and current > previous + MAX_EXTRA_MS_PER_MINUTE else 0


if __name__ == "__main__":
    sys.exit(main())
