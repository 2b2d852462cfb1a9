"""Measure client latency on a three-node cluster that holds a gigabyte, during snapshots, log compaction, a join and a
restore.

    python benchmarks/gigabyte.py                  # 1 GB, about ten minutes; 10 GB of disk
    python benchmarks/gigabyte.py --size 64        # 64 MB
    python benchmarks/gigabyte.py --keep DIR       # fill a cluster in DIR, or reuse the one that is there

Three ``caveau server`` processes with "raft" storage are filled with values of 4 and 64 KiB. A separate process then
reads random secrets from the leader and a standby, and writes, each 50 times per second, and times every response.
Meanwhile, the operations that involve the whole data set run one after another. For each, the script prints its
duration, the peak memory of each node including its children, and the p50, p99 and maximum latency.

It prints the same statistics for two properties of the machine: the scheduling delay of an idle thread, and a 4 KiB
sync.

It exits with 1 if a client waited longer than 200 ms or a node used more than 200 MB. Only a restore may cause errors,
while the state is being replaced. That interval is printed and has the same 200 ms limit.
"""

import argparse
import asyncio
import contextlib
import json
import random
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path

from caveau.storage.sqlite_file.large_files import remove_gradually

if __package__:
    from .nodes import Cluster, MemorySampler, new_node, wait_until
    from .prober import KINDS, MACHINE, LatencyStats, Probe, secret_name
else:
    from nodes import Cluster, MemorySampler, new_node, wait_until
    from prober import KINDS, MACHINE, LatencyStats, Probe, secret_name

MAX_STALL_SECONDS, MAX_RSS_MB = 0.2, 200
_EXPLAIN_THRESHOLD_SECONDS = 0.1


@dataclass(frozen=True, slots=True)
class Phase:
    """The measurements of one operation. ``rss`` is the peak memory in MB, by node."""

    name: str
    seconds: float
    size: int  # bytes
    rss: dict[str, float]
    times: dict[str, LatencyStats]
    note: str = ""
    may_fail: bool = False

    def missed_targets(self) -> Iterator[str]:
        """Yield a message for each target that this phase missed."""
        for kind, times in self.times.items():
            if kind in MACHINE:
                continue
            if times.longest > MAX_STALL_SECONDS:
                yield f"{self.name}: {kind} waited {times.longest * 1000:.0f} ms"
            if times.away > MAX_STALL_SECONDS or (times.errors and not self.may_fail):
                yield f"{self.name}: {times.errors} {kind} errors in {times.away * 1000:.0f} ms"
        for node, peak in self.rss.items():
            if peak > MAX_RSS_MB:
                yield f"{self.name}: {node} had {peak:.0f} MB"

    def __str__(self) -> str:
        speed = f"  {self.size / self.seconds / 1e6:.0f} MB/s" if self.size else ""
        memory = "  ".join(f"{node} {peak:.0f}" for node, peak in self.rss.items())
        lines = [f"{self.name}: {self.seconds:.2f} s{speed}  {self.note}".rstrip(), f"    MB: {memory}"]
        for kind, t in self.times.items():
            errors = f"  {t.errors} errors within {t.away * 1000:.0f} ms" if t.errors else ""
            lines.append(
                f"    {kind:8}{t.answers:6}  p50 {t.p50 * 1000:6.1f}  p99 {t.p99 * 1000:6.1f}"
                f"  longest {t.longest * 1000:6.1f} ms at {t.at:.1f} s{errors}"
            )
        return "\n".join(lines)


@dataclass(slots=True)
class Run:
    """One run of the benchmark, and the phases measured so far."""

    cluster: Cluster
    seconds: float  # length of the idle phase; probing continues for a tenth of it after each phase
    phases: list[Phase] = field(default_factory=list)

    def run_phase(
        self, name: str, act: Callable[[], str | None], size: int = 0, may_fail: bool = False, probed: bool = True
    ) -> None:
        """Run ``act`` while measuring latency and memory, then record and print the result."""
        leader = self.cluster.leader()
        standby = self.cluster.standby()
        ports = {"leader": leader.port, "standby": standby.port, "write": leader.port}
        probe = Probe(ports, self.cluster.token, self.cluster.secrets, self.cluster.directory) if probed else None
        try:
            if probe is not None:
                wait_until(
                    lambda: all(len(probe.samples[kind]) > 5 * self.seconds for kind in KINDS), "the prober to start"
                )
            with MemorySampler(self.cluster.nodes) as memory:
                began = time.monotonic()
                note = act()
                ended = time.monotonic()
                time.sleep(self.seconds / 10 if probe else 0.0)  # the after-effects count too
            last = time.monotonic()
        finally:
            if probe is not None:
                probe.stop()
        times = (
            {kind: LatencyStats.from_samples(probe.between(kind, began, last), began) for kind in (*KINDS, *MACHINE)}
            if probe
            else {}
        )
        phase = Phase(name, ended - began, size, memory.peak, times, note or "", may_fail)
        self.phases.append(phase)
        print(phase, flush=True)
        if probe and self.cluster.watched:
            for kind in KINDS:
                for sample in probe.between(kind, began, last):
                    if sample[1] > _EXPLAIN_THRESHOLD_SECONDS:
                        self._explain_stall(kind, sample[0], sample[1], began)

    def _explain_stall(self, kind: str, start: float, took: float, began: float) -> None:
        """Print the stalls that the nodes logged while a slow request was in flight."""
        print(f"    {kind} waited {took * 1000:.0f} ms at {start - began:.1f} s:")
        for node, server in self.cluster.nodes.items():
            for line in (server.directory / "waits").read_text().splitlines():
                since, length, description = line.split(" ", 2)
                if float(since) < start + took and float(since) + float(length) > start:
                    print(
                        f"        {node} {(float(since) - start) * 1000:+5.0f} {float(length) * 1000:5.0f} ms "
                        f"{description}"
                    )

    def run_all(self, only: set[str] | None = None) -> None:
        """Run all phases, or those named in ``only``."""
        cluster, directory = self.cluster, self.cluster.directory
        size = cluster.size()
        saved = directory / "saved.snap"

        def is_selected(name: str) -> bool:
            return only is None or name in only

        if is_selected("idle"):
            self.run_phase("idle", lambda: time.sleep(self.seconds))
        if is_selected("save"):
            saved.unlink(missing_ok=True)
            self.run_phase("snapshot saved", lambda: cluster.save_snapshot(saved), size)
        if is_selected("compaction"):
            self.run_phase("log compaction", self._force_compaction)
        if is_selected("join"):
            self.run_phase("new node", self._join, size)
            self._leave()
        if is_selected("schedule"):
            self.run_phase("scheduled snapshot", self._take_scheduled_snapshot, size)
        if is_selected("restore"):
            cluster.call("POST", "kv/data/late", {"data": {"value": "late"}})
            self.run_phase("restore", lambda: cluster.restore_snapshot(saved, cluster.leader()), size, may_fail=True)
            self._verify_restore()
        if is_selected("new"):
            self._restore_into_new_cluster(saved, size)
        if is_selected("restart"):
            self.run_phase("restart", self._restart, size)

    def _verify_restore(self) -> None:
        """Assert that all nodes hold the same data, and nothing newer than the snapshot."""
        for number in random.sample(range(self.cluster.secrets), min(20, self.cluster.secrets)):
            values = {self.cluster.read(number, node) for node in self.cluster.nodes.values()}
            assert len(values) == 1, f"nodes have different values for {secret_name(number)}"
        for node in self.cluster.nodes.values():
            assert self.cluster.request(node, "GET", "kv/data/late")[0] == 404, f"{node.name} was not restored"

    def _force_compaction(self) -> str:
        """Trigger log compaction by writing several times the maximum log size, at a moderate rate."""
        cluster = self.cluster
        size = min(cluster.size() // 2, 128 << 20)
        asyncio.run(cluster.write(size, concurrency=4, pause=0.02))
        longest = max(cluster.log_size(node) for node in cluster.nodes.values())
        assert longest < 128 << 20, f"the log was not compacted: {longest} bytes remain"
        return f"{size / 1e6:.0f} MB written, {longest / 1e6:.0f} MB of log left"

    def _join(self) -> str:
        """Join a fourth node, wait until it is a voter, and verify its data."""
        cluster = self.cluster
        began = time.monotonic()
        new = cluster.join("n3")
        served = time.monotonic() - began
        wait_until(lambda: self._is_voter("n3"), "the new node to become a voter")
        for number in (0, cluster.secrets // 2, cluster.secrets - 1):
            assert cluster.read(number, new) == cluster.read(number, cluster.leader())
        return f"serving after {served:.1f} s"

    def _is_voter(self, node: str) -> bool:
        servers = self.cluster.call("GET", "sys/storage/raft/configuration")["data"]["config"]["servers"]
        return any(server["node_id"] == node and server["voter"] for server in servers)

    def _leave(self) -> None:
        """Remove the fourth node and delete its data."""
        cluster = self.cluster
        cluster.call("POST", "sys/storage/raft/remove-peer", {"server_id": "n3"})
        node = cluster.nodes.pop("n3")
        node.stop()
        shutil.rmtree(node.directory)

    def _take_scheduled_snapshot(self) -> str:
        """Configure an automated snapshot and wait until it has been written."""
        cluster = self.cluster
        snapshot_dir = cluster.directory / "scheduled"
        config = {"storage_type": "local", "path_prefix": str(snapshot_dir), "interval": "24h", "retain": 1}
        cluster.call("POST", "sys/storage/raft/snapshot-auto/config/giga", config)

        def is_finished() -> bool:
            status = cluster.call("GET", "sys/storage/raft/snapshot-auto/status/giga")["data"]
            if status["last_snapshot_error"] not in ("", "n/a"):
                raise RuntimeError(status["last_snapshot_error"])
            return status["last_good_snapshot"] not in ("", "n/a", None, 0)

        wait_until(is_finished, "the scheduled snapshot")
        cluster.call("DELETE", "sys/storage/raft/snapshot-auto/config/giga")
        size = sum(file.stat().st_size for file in snapshot_dir.glob("*.snap"))
        for file in snapshot_dir.glob("*.snap"):
            remove_gradually(file)
        return f"{size / 1e6:.0f} MB file"

    def _restore_into_new_cluster(self, saved: Path, size: int) -> None:
        """Measure restoring the snapshot into a new single-node cluster."""
        cluster = self.cluster
        directory = cluster.directory / "new"
        directory.mkdir()
        fresh = Cluster(directory)
        fresh.key, fresh.token, fresh.secrets = cluster.key, "", cluster.secrets
        node = fresh.nodes["n0"] = new_node(directory, "n0")
        try:
            node.start()
            with MemorySampler(fresh.nodes) as memory:
                began = time.monotonic()
                fresh.restore_snapshot(saved, node, force=True)
                restored = time.monotonic() - began
                fresh.unseal(node)
                fresh.token = cluster.token
                fresh.leader()
                assert fresh.read(0, node)
                ended = time.monotonic()
            phase = Phase("restore into a new cluster", restored, size, memory.peak, {},
                         f"serving {(ended - began - restored) * 1000:.0f} ms later")  # fmt: skip
            self.phases.append(phase)
            print(phase, flush=True)
        finally:
            fresh.stop()
            shutil.rmtree(directory)

    def _restart(self) -> str:
        """Restart the node that the prober does not use, and report how long it takes to serve again."""
        cluster = self.cluster
        busy = {id(cluster.standby()), id(cluster.leader())}
        node = next(node for node in cluster.nodes.values() if id(node) not in busy)
        node.stop()
        began = time.monotonic()
        node.start()
        startup_seconds = time.monotonic() - began
        cluster.unseal(node)
        wait_until(
            lambda: cluster.request(node, "GET", f"kv/data/{secret_name(0)}")[0] == 200,
            "the restarted node to serve reads",
        )
        return f"first response after {startup_seconds:.2f} s, serving after {time.monotonic() - began:.2f} s"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--size", type=int, default=1000, help="total size of the secrets, in MB")
    parser.add_argument("--dir", type=Path, help="directory for the stores, on the disk to measure")
    parser.add_argument("--keep", type=Path, help="keep the cluster in this directory, or reuse the one in it")
    parser.add_argument("--only", help="phases to run, from: idle,save,compaction,join,schedule,restore,new,restart")
    parser.add_argument(
        "--explain", action="store_true", help="print the stalls that the nodes logged during slow requests"
    )
    parser.add_argument("--json", type=Path, help="write the results to this file")
    args = parser.parse_args()
    with contextlib.ExitStack() as stack:
        if args.keep is None:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="caveau-giga-", dir=args.dir)))
        else:
            directory = args.keep
            directory.mkdir(parents=True, exist_ok=True)
        cluster = Cluster(directory, watched=args.explain)
        stack.callback(cluster.stop)
        if (directory / "cluster.json").exists():
            cluster.load()
        else:
            began = time.monotonic()
            cluster.start()
            cluster.fill(args.size * 1_000_000)
            cluster.save()
            print(f"{args.size} MB in {cluster.secrets:,} secrets, written in {time.monotonic() - began:.0f} "
                  f"s; state size {cluster.size() / 1e6:.0f} MB", flush=True)  # fmt: skip
        run = Run(cluster, min(args.size / 10, 10.0))
        run.run_all(set(args.only.split(",")) if args.only else None)
    missed = [text for phase in run.phases for text in phase.missed_targets()]
    for text in missed:
        print(f"missed: {text}")
    if args.json:
        args.json.write_text(json.dumps([asdict(phase) for phase in run.phases], indent=2))
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
