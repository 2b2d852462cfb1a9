"""What the server does while its disk calls are recorded."""

import hashlib
import shutil
from concurrent.futures import ThreadPoolExecutor

from caveau.tests.support.waiting import until

from .trace import Trace

_SECRETS = 30


def digest(value):
    return value and hashlib.sha256(value.encode()).hexdigest()[:12]


class Workload:
    def __init__(self, server, random):
        self._server, self._random, self._facts = server, random, {}

    def record_life(self, *, with_maintenance):
        """Record a server from its first start to its shutdown."""
        server = self._server
        trace = self._trace = Trace(server.folder / "life.trace", server.root)
        trace.phase("initialization")
        with server.running(trace):
            server.wait("sys/seal-status")
            key = server.initialize()
            self._acknowledged({"token": server.token, "key": key, "term": 1})
            server.unseal([key])
            server.call("sys/mounts/kv", {"type": "kv"})
            self._write_some(1)
            trace.phase("writes")
            self._write_some(6)
            if with_maintenance:
                self._compact()
                self._schedule_snapshots()
                self._replace_keys()
            self._restore()
            trace.phase("shutdown")
            server.stop()
        trace.assert_complete()
        return trace

    def record_new_machine(self):
        """Record how an empty server restores the snapshot that ``record_life`` has saved."""
        server = self._server
        shutil.rmtree(server.root)
        server.root.mkdir()
        # A restore is atomic: the server is either still uninitialized, or has everything.
        allowed = {name: [value] for name, value in self._saved.items()} | {"token": [self._saved["token"], None]}
        trace = self._trace = Trace(server.folder / "new-machine.trace", server.root, allowed)
        trace.phase("new machine")
        with server.running(trace):
            server.wait("sys/seal-status")
            server.request("POST", "sys/storage/raft/snapshot-force", self._snapshot)
            self._acknowledged(self._saved)
            server.unseal([self._saved["key"]])
            self._write_some(1)
            server.stop()
        trace.assert_complete()
        return trace

    def _acknowledged(self, facts):
        self._facts |= facts
        self._trace.acknowledged(facts)

    def _write(self, number, size):
        path, value = f"kv/{number}", self._random.randbytes(size // 2).hex() or None
        self._trace.requested({path: digest(value)})
        if value:
            self._server.call(path, {"value": value})
        else:
            self._server.request("DELETE", path)
        self._acknowledged({path: digest(value)})

    def _write_some(self, rounds, sizes=(0, 20, 20, 700, 9000)):
        with ThreadPoolExecutor(3) as pool:
            for _ in range(rounds):
                list(pool.map(self._write, self._random.sample(range(_SECRETS), 6), self._random.choices(sizes, k=6)))

    def _own_snapshots(self):
        data = self._server.root / "data"
        return {*data.glob("own-snapshot/*.snap"), *data.glob("*.own-*.snap")}

    def _write_until_own_snapshot(self, old):
        until(lambda: self._write_some(1, (0, 20)) or self._own_snapshots() - old)

    def _compact(self):
        self._trace.phase("compaction")
        self._write_some(12, (0, 20, 400_000, 400_000))
        for number in range(_SECRETS):
            self._write(number, 100)

    def _schedule_snapshots(self):
        server = self._server
        self._trace.phase("snapshot")
        self._write_until_own_snapshot(set())
        schedule = {"storage_type": "local", "path_prefix": str(server.root / "snapshots"), "interval": "24h"}
        for settings in (schedule, {}):
            old = self._own_snapshots()
            server.call("sys/storage/raft/snapshot-auto/config/daily", settings)
            self._write_until_own_snapshot(old)
            self._trace.acknowledged({"backup": True})

    def _replace_keys(self):
        server, old = self._server, self._own_snapshots()
        self._trace.phase("rotation")
        server.call("sys/rotate", {})
        self._acknowledged({"term": 2})
        self._write_some(3)
        self._trace.phase("rekey")
        settings = {"secret_shares": 1, "secret_threshold": 1, "require_verification": server.is_shamir}
        nonce = server.call("sys/rekey/init", settings)["nonce"]
        rekey = server.call("sys/rekey/update", {"key": self._facts["key"], "nonce": nonce})
        if server.is_shamir:
            self._trace.requested(key := {"key": rekey["keys"][0]})
            server.call("sys/rekey/verify", key | {"nonce": rekey["verification_nonce"]})
            self._acknowledged(key)
        self._acknowledged({"term": server.call("sys/key-status")["term"]})
        self._write_until_own_snapshot(old)

    def _restore(self):
        self._snapshot = self._server.request("GET", "sys/storage/raft/snapshot")
        self._saved = {f"kv/{number}": None for number in range(_SECRETS)} | self._facts
        self._write_some(2)
        self._trace.phase("restore")
        self._trace.requested(self._saved)
        self._server.request("POST", "sys/storage/raft/snapshot", self._snapshot)
        self._acknowledged(self._saved)
        self._server.wait("sys/health")
        self._write_some(2)
