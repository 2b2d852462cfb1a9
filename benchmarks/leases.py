"""Measure a server with a million leases: unseal time, memory use and the cost of revocation.

    python benchmarks/leases.py            # 1,000,000 leases, about five minutes, mostly to fill the storage
    python benchmarks/leases.py --quick    # 20,000 leases, half a minute

The storage is filled through the server's own code, with many leases per transaction. A server is then started
normally, with the engine in this file as a plugin. Sequential KV v2 reads on one connection are timed first while no
lease is due, and then while expired leases are revoked at the server's own pace.
"""

import argparse
import asyncio
import http.client
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median
from typing import Any

from caveau.framework import Engine, Lease, NoParams, Request, read, revoke
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.mounts.mounts import MountEntry
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.sqlite.store import SqliteStore
from machine import describe_machine
from servers import CAVEAU, Server

TYPE = "lease-bench"
MAX_UNSEAL_SECONDS, MAX_RSS_MB, MIN_REVOCATION_RATE, MAX_SLOWDOWN = 5.0, 200, 1000, 2.0
_LEASES_PER_TXN, _CONCURRENT_TXNS = 500, 8  # used while filling the storage
_PLUGIN = {
    "lease_bench-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: lease-bench\nVersion: 1\n",
    "lease_bench-1.dist-info/entry_points.txt": f"[caveau.engines]\n{TYPE} = lease_bench:Ending\n",
}


class Ending(Engine):
    """Counts the leases that it revokes."""

    revoked = 0

    @read("revoked")
    async def count(self, req: Request, p: NoParams) -> dict[str, int]:
        """Return the number of revoked leases."""
        return {"revoked": self.revoked}

    @revoke("bench")
    async def end(self, req: Request, lease: Lease) -> None:
        self.revoked += 1


@dataclass(frozen=True, slots=True)
class Figures:
    """The results. The ``p99`` fields are KV v2 read latencies in ms, before and during mass expiry. ``rate`` is
    revocations per second.
    """

    leases: int
    fill_s: float
    open_s: float
    rss_open_mb: float
    rss_end_mb: float
    rate: float
    p99_before: float
    p99_during: float

    def missed_targets(self) -> list[str]:
        """Return the descriptions of the missed targets."""
        return [
            text
            for text, met in (
                (f"ready in under {MAX_UNSEAL_SECONDS:.0f} s", self.open_s < MAX_UNSEAL_SECONDS),
                (f"under {MAX_RSS_MB} MB", max(self.rss_open_mb, self.rss_end_mb) < MAX_RSS_MB),
                (f"at least {MIN_REVOCATION_RATE} revocations/s", self.rate >= MIN_REVOCATION_RATE),
                (f"p99 at most {MAX_SLOWDOWN:.0f}x", self.p99_during <= MAX_SLOWDOWN * self.p99_before),
            )
            if not met
        ]


def install_plugin(directory: Path) -> None:
    """Install the engine in this file as a plugin for servers that are started from now on."""
    for name, text in _PLUGIN.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    (directory / "lease_bench.py").symlink_to(Path(__file__).resolve())
    os.environ["PYTHONPATH"] = os.pathsep.join([str(directory), str(Path(__file__).resolve().parent)])


async def fill(data: Path, key: str, root: str, leases: int, due: int, pause: float) -> float:
    """Create ``leases`` leases for the root token. All last about a month, except for the last ``due`` of them.

    Returns the Unix time at which those expire, which is at least ``pause`` seconds from now.
    """
    store = SqliteStore(data)
    await store.open()
    core = Core(ServerConfig(), store, ShamirSeal())
    core.core_engines[TYPE] = Ending
    await core.seal.unseal(key)
    node = core.unsealed()
    mount = await node.store.run(lambda txn: node.mounts.enable(txn, MountEntry.new("leases/", TYPE), txn.on_commit))
    token = await node.tokens.lookup(node.store, root)

    async def give(txn: Any, start: int) -> None:
        for number in range(start, min(start + _LEASES_PER_TXN, leases)):
            seconds = int(end - time.time()) if end else 30 * 86400 - number % 86400
            lease = Lease("bench", seconds, internal={"user": f"v-token-role-{number:08}", "role": "readonly"})
            node.leases.assign_id(mount, f"creds/role-{number % 50}", lease)
            await node.leases.issue(txn, mount, lease, token)

    async def give_all(start: int, stop: int) -> None:
        for first in range(start, stop, _LEASES_PER_TXN * _CONCURRENT_TXNS):
            starts = range(first, min(first + _LEASES_PER_TXN * _CONCURRENT_TXNS, stop), _LEASES_PER_TXN)
            await asyncio.gather(*(node.store.run(lambda txn, at=at: give(txn, at)) for at in starts))

    end, began = 0.0, time.time()
    await give_all(0, leases - due)
    now = time.time()
    end = now + 2 * (now - began) * due / (leases - due) + pause
    await give_all(leases - due, leases)
    await core.stop()
    await store.close()
    return end


class Client:
    """An API client with a single connection."""

    def __init__(self, server: Server) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=30)
        self._headers = {"X-Vault-Token": server.client.token}

    def read(self, path: str) -> tuple[dict[str, Any], float]:
        """Return the data at ``path`` and the request's duration in milliseconds."""
        began = time.perf_counter()
        self._connection.request("GET", f"/v1/{path}", headers=self._headers)
        response = self._connection.getresponse()
        body = response.read()
        took = (time.perf_counter() - began) * 1000
        if response.status != 200:
            raise RuntimeError(f"{path}: {response.status} {body[:200]!r}")
        data: dict[str, Any] = json.loads(body)["data"]
        return data, took

    def p99(self, path: str, keep_going: Callable[[], bool]) -> float:
        """Read ``path`` a few hundred times per second while ``keep_going()`` is true, and return the median of the
        per-second p99.

        With the median, a process that briefly takes the CPU spoils one second and not the whole result.
        """
        seconds: list[list[float]] = [[]]
        ends = time.perf_counter() + 1
        while keep_going():
            if time.perf_counter() > ends:
                seconds.append([])
                ends += 1
            seconds[-1].append(self.read(path)[1])
            time.sleep(0.002)
        return median(sorted(times)[len(times) * 99 // 100] for times in seconds[:-1] or seconds)


def measure(leases: int, due: int, seconds: float, directory: Path) -> Figures:
    install_plugin(directory / "plugin")
    server = Server(CAVEAU, directory / "server")
    try:
        server.start()
        server.initialise()
        server.unseal()
        server.client.sys.enable_secrets_engine("kv", path="kv", options={"version": "2"})
        server.client.secrets.kv.v2.create_or_update_secret("app", secret={"a": "x" * 200}, mount_point="kv")
        server.stop()
        began = time.time()
        pause = 15 + 2 * seconds + leases / 50_000  # to start, to count the leases, and to time reads
        due_at = asyncio.run(
            fill(server.directory / "data", server.unseal_key, server.client.token, leases, due, pause)
        )
        filled = time.time() - began
        server.start()
        began = time.perf_counter()
        server.unseal()
        opened = time.perf_counter() - began
        client = Client(server)
        client.read("kv/data/app")
        rss_open = server.memory()[1] / 1e6
        time.sleep(max(0.0, due_at - time.time() - seconds - 1))  # the leases are counted by now
        until = time.perf_counter() + seconds
        before = client.p99("kv/data/app", lambda: time.perf_counter() < until)
        while not (start := client.read("leases/revoked")[0]["revoked"]):
            time.sleep(0.01)
        began, done = time.perf_counter(), start
        polled_at = began

        def working() -> bool:
            nonlocal done, polled_at
            if time.perf_counter() - polled_at > 0.5:
                done, polled_at = client.read("leases/revoked")[0]["revoked"], time.perf_counter()
            return done < due

        during = client.p99("kv/data/app", working)
        rate = (done - start) / (polled_at - began)
        rss_end = server.memory()[1] / 1e6
    finally:
        server.stop()
    return Figures(leases, filled, opened, rss_open, rss_end, rate, before, during)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="20,000 leases")
    parser.add_argument("--leases", type=int, default=1_000_000)
    parser.add_argument("--due", type=int, help="number of leases that expire (default: 5 percent)")
    parser.add_argument("--dir", type=Path, help="directory for the store, on the disk to measure")
    parser.add_argument("--json", type=Path, help="write the results to this file")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if a target is missed")
    args = parser.parse_args()
    leases = 20_000 if args.quick else args.leases
    due = args.due or max(leases // 20, 5000)
    with tempfile.TemporaryDirectory(prefix="caveau-leases-", dir=args.dir) as scratch:
        figures = measure(leases, due, 4.0 if args.quick else 8.0, Path(scratch))
    print(f"{figures.leases:,} leases, issued in {figures.fill_s:.0f} s; {due:,} of them expire")
    print(f"  ready after unseal     {figures.open_s:8.2f} s   (target: under {MAX_UNSEAL_SECONDS:.0f})")
    print(f"  resident memory        {figures.rss_open_mb:8.0f} MB, {figures.rss_end_mb:.0f} at the end "
          f"(target: under {MAX_RSS_MB})")  # fmt: skip
    print(f"  revocations            {figures.rate:8.0f} /s  (target: at least {MIN_REVOCATION_RATE})")
    print(f"  p99 of a KV v2 read    {figures.p99_before:8.2f} ms, {figures.p99_during:.2f} while leases "
          f"expire (target: at most {MAX_SLOWDOWN:.0f}x)")  # fmt: skip
    for missed in figures.missed_targets():
        print(f"  missed: {missed}")
    if args.json:
        args.json.write_text(
            json.dumps(
                {"machine": describe_machine(args.dir or Path(tempfile.gettempdir())), **asdict(figures)}, indent=2
            )
        )
    return 1 if args.check and figures.missed_targets() else 0


if __name__ == "__main__":
    sys.exit(main())
