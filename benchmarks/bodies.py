"""Measure how very large request bodies affect other clients.

    python benchmarks/bodies.py             # about two minutes
    python benchmarks/bodies.py --quick     # half a minute

A separate process reads a small secret continuously. Meanwhile, other clients send 31 MB bodies, sequentially or twenty
at a time, with a valid token and with an invalid one. The server may use 400 MB of memory, and the slowest read may
take 50 ms longer than without the bodies. ``machine`` is the scheduling delay of an idle thread. If it exceeds a few
ms, the machine was too busy for the results to be valid.
"""

import argparse
import http.client
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from beside import BASELINE_SECONDS, MAX_ADDED_LATENCY_SECONDS, READ_SECRET_COUNT, LoadClient, slowest_read
from prober import Probe
from servers import CAVEAU, Server

MEMORY_MB = 400
_MB = 1_000_000
_MEMORY_LIMITED_CAVEAU = replace(
    CAVEAU, command=("sh", "-c", f'ulimit -d {MEMORY_MB * 1000}; exec "$@"', "sh", *CAVEAU.command)
)  # fmt: skip


def _build_body(value: bytes, count: int) -> bytes:
    """Return a KV v2 request body with ``count`` fields that all hold ``value``."""
    return b'{"data":{%b}}' % b",".join(b'"field%d":%b' % (number, value) for number in range(count))


BODIES = {
    "31 strings": _build_body(b'"%b"' % (b"A" * _MB), 31),
    "escapes": _build_body(b'"%b"' % (rb"\u0041" * (_MB // 6)), 31),
    "900,000 strings": _build_body(b"[%b]" % b",".join([b'"%b"' % (b"x" * 32)] * 9_990), 90),
}


def send(server: Server, body: bytes, token: str) -> int:
    """Write ``body`` as a secret and return the response status."""
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=120)
    try:
        connection.request("POST", "/v1/kv/data/large", body, {"X-Vault-Token": token})
        response = connection.getresponse()
        response.read()
        return response.status
    finally:
        connection.close()


def send_all(server: Server, body: bytes, token: str, clients: int, count: int) -> list[int]:
    """Send the body ``count`` times from ``clients`` concurrent clients, and return the response statuses."""
    with ThreadPoolExecutor(clients) as pool:
        return list(pool.map(lambda _: send(server, body, token), range(count)))


def measure(server: Server, directory: Path, rounds: int) -> bool:
    """Print the measurements and return whether the target was met."""
    LoadClient(server).fill("kv", READ_SECRET_COUNT)
    probe = Probe(
        dict.fromkeys(("leader", "standby", "write"), server.port), server.client.token, READ_SECRET_COUNT, directory
    )
    try:
        began = time.monotonic()
        time.sleep(BASELINE_SECONDS)
        baseline = slowest_read(probe, began, time.monotonic())
        print(f"{'slowest read without large bodies':<44} {baseline * 1000:8.1f} ms")
        met = True
        for name, body in BODIES.items():
            for token_kind, token in (("valid", server.client.token), ("wrong", "wrong")):
                for clients in (1, 20):
                    began = time.monotonic()
                    statuses = Counter(send_all(server, body, token, clients, max(clients, rounds)))
                    ended = time.monotonic()
                    time.sleep(0.2)  # wait for the outstanding responses
                    added_latency = slowest_read(probe, began, ended) - baseline
                    scheduling_delay = slowest_read(probe, began, ended, ("self",))
                    met = met and added_latency <= MAX_ADDED_LATENCY_SECONDS
                    summary = ", ".join(f"{count}x {status}" for status, count in sorted(statuses.items()))
                    print(f"{name:<16} {token_kind} token, {clients:2} clients {added_latency * 1000:+8.1f} "
                          f"ms   machine {scheduling_delay * 1000:6.1f} ms   {summary}", flush=True)  # fmt: skip
        print(f"memory: {server.memory()[1] / 1e6:.0f} MB at the end (limit: {MEMORY_MB} MB)")
        return met
    finally:
        probe.stop()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="send each body only once")
    parser.add_argument("--dir", type=Path, help="directory for the store, on the disk to measure")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if the target is missed")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="caveau-bodies-", dir=options.dir) as directory:
        server = Server(_MEMORY_LIMITED_CAVEAU, Path(directory) / "caveau")
        try:
            server.start()
            server.initialise()
            server.unseal()
            met = measure(server, Path(directory), 1 if options.quick else 5)
        finally:
            server.stop()
    print(f"target: at most {MAX_ADDED_LATENCY_SECONDS * 1000:+.0f} ms: {'met' if met else 'missed'}")
    return 1 if options.check and not met else 0


if __name__ == "__main__":
    sys.exit(main())
