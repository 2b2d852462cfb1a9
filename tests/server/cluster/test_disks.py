"""Server processes with full or corrupted disks."""

import http.client
import json
import os
import resource
import signal
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path

import pytest
from caveau.storage.raft.log.segment import Record, RecordKind, SegmentReader, encode_record
from caveau.tests.support.peers import CAVEAU, free_port
from caveau.tests.support.three import Node, ThreeNodeCluster, three_node_cluster
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.slow]

MAX_FILE_BYTES = 2 << 20  # bytes: less than what a test writes, and more than the log file of a server


@contextmanager
def full_disk(node: Node) -> Iterator[None]:
    """Approximate a full disk by limiting the size of the node's files to ``MAX_FILE_BYTES``."""
    pid = node.server.pid
    before = resource.prlimit(pid, resource.RLIMIT_FSIZE)
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (MAX_FILE_BYTES, before[1]))
    yield
    resource.prlimit(pid, resource.RLIMIT_FSIZE, before)


def write(node: Node, token: str, name: str) -> tuple[int, str]:
    body = json.dumps({"v": "x" * 100_000 + name})
    with closing(http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)) as connection:
        connection.request("POST", f"/v1/kv/{name}", body, {"X-Vault-Token": token})
        response = connection.getresponse()
        return response.status, response.read().decode()


def enable_kv(cluster: ThreeNodeCluster) -> None:
    cluster.nodes["a"].client.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})


def test_a_leader_with_a_full_disk_is_replaced_and_recovers_automatically(tmp_path: Path) -> None:
    with three_node_cluster(tmp_path) as cluster:
        enable_kv(cluster)
        a, stored = cluster.nodes["a"], set()
        pid = a.server.pid
        with full_disk(a):
            for i in range(100):
                status, text = write(a, cluster.token, f"k{i}")
                if status != 204:
                    break
                stored.add(f"k{i}")
            assert status == 503
            until(lambda: a.get("sys/health")[0] == 474)
            assert a.get("sys/health")[1]["ha_connection_healthy"] is False
            status, text = write(a, cluster.token, "refused")
            assert (status, "resumes automatically once there is free space" in text) == (503, True), text
            assert "this node has stopped participating in the cluster" in a.log
            second = cluster.leader("b", "c")
            until(lambda: write(cluster.nodes[second], cluster.token, "after")[0] == 204)
        assert stored
        until(lambda: a.get("sys/health")[0] == 473)
        assert a.server.pid == pid
        assert "this node is resuming" in a.log
        until(lambda: a.get("kv/after", cluster.token)[0] == 200)  # It has found the leader.
        for name in stored:
            status, response = a.get(f"kv/{name}", cluster.token)
            assert (status, response["data"]["v"][100_000:]) == (200, name)
        assert a.get("kv/refused", cluster.token)[0] == 404


def test_a_single_server_with_a_full_disk_still_serves_reads(tmp_path: Path) -> None:
    a = Node(CAVEAU, tmp_path / "a", "a", free_port())
    with closing(a):
        a.start()
        init_result = a.client.sys.initialize(secret_shares=1, secret_threshold=1)
        a.client.token = token = init_result["root_token"]
        a.client.sys.submit_unseal_key(init_result["keys"][0])
        a.client.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
        assert write(a, token, "first")[0] == 204
        with full_disk(a):
            assert 503 in (write(a, token, f"k{i}")[0] for i in range(100))
            status, response = a.get("kv/first", token)
            assert (status, response["data"]["v"][100_000:]) == (200, "first")
            assert a.get("kv/first", "wrong")[0] == 403
            assert write(a, token, "refused")[0] == 503
        until(lambda: write(a, token, "after")[0] == 204)


def test_a_node_with_a_torn_or_damaged_log_starts_and_recovers(tmp_path: Path) -> None:
    with three_node_cluster(tmp_path) as cluster:
        enable_kv(cluster)
        a, c = cluster.nodes["a"], cluster.nodes["c"]

        def segments() -> list[Path]:
            return sorted((c.home / "data").glob("*.wal"))

        def lengthen() -> None:
            """Write until the log has more than one segment."""
            names = count()
            while len(segments()) < 2:
                assert write(a, cluster.token, f"k{next(names)}")[0] == 204
            # The previous segment refers to the last one only once that contains a record.
            assert write(a, cluster.token, f"k{next(names)}")[0] == 204
            index = a.get("sys/leader")[1]["raft_committed_index"]
            until(lambda: c.get("sys/leader")[1]["raft_applied_index"] >= index)

        def kill() -> None:
            os.kill(c.server.pid, signal.SIGKILL)
            c.stop()

        lengthen()
        kill()
        append_torn_record(segments()[-1])
        c.start()
        assert "truncated an incomplete, unacknowledged write" in c.log
        cluster.unseal("c")
        assert write(c, cluster.token, "torn")[0] == 204
        assert c.get("kv/torn", cluster.token)[0] == 200

        for damage in (flip_bit, Path.unlink):
            lengthen()
            kill()
            damage(segments()[0] if damage is flip_bit else segments()[-1])
            c.start()
            assert write(a, cluster.token, "meanwhile")[0] == 204
            cluster.unseal("c")
            assert c.get("kv/k0", cluster.token)[0] == 200
            until(lambda: not (c.home / "data" / "recovering").exists())
            assert cluster.voters("a") == {"a", "b", "c"}
        assert "the files of this node are damaged" in c.log


def append_torn_record(path: Path) -> None:
    """Append a torn record, of which only the beginning is written, to a WAL segment."""
    data = bytearray(path.read_bytes())
    number = int(path.stem, 16)
    reader = SegmentReader(bytes(data), number)
    for _ in reader:
        pass
    record, _ = encode_record(
        Record(RecordKind.ENTRY, 1 << 20, 1, os.urandom(1000)), number, reader.chain, reader.offset
    )
    data[reader.offset : reader.offset + 100] = record[:100]
    path.write_bytes(data)


def flip_bit(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)
