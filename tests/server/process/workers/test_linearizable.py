"""Requests stay linearizable while workers are paused or killed."""

import http.client
import itertools
import json
import os
import random
import re
import signal
import threading
import time
from collections import defaultdict

import pytest
from caveau.tests.server.cluster.linearizable import Kind, Operation, is_linearizable
from caveau.tests.server.running import ServerProcess

pytestmark = pytest.mark.timing

CLIENTS, REQUESTS, KEYS = 8, 250, 12
VALUES = itertools.count()


def run_client(port: int, history: dict[str, list[Operation]], seed: int) -> None:
    """Run one client that reads and writes at random. It reconnects occasionally, so that it reaches different
    processes.
    """
    rng = random.Random(seed)
    client = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    for _ in range(REQUESTS):
        key, value = f"k{rng.randrange(KEYS)}", None
        path, headers = f"/v1/secret/data/{key}", {"X-Vault-Token": "root"}
        kind = rng.choices([Kind.READ, Kind.WRITE], [3, 1])[0]
        began, finished = time.monotonic(), None
        try:
            if kind is Kind.READ:
                client.request("GET", path, headers=headers)
            else:
                value = str(next(VALUES))
                client.request("POST", path, json.dumps({"data": {"value": value}}), headers)
            response = client.getresponse()
            data = json.loads(response.read())["data"]
            assert response.status == 200
            finished = time.monotonic()
        except OSError, http.client.HTTPException:  # The client's worker was killed.
            if kind is Kind.WRITE:
                history[key].append(Operation(kind, began, value=value))
        else:
            if kind is Kind.READ:
                value, data = data["data"]["value"], data["metadata"]
            history[key].append(Operation(kind, began, finished, value, data["version"]))
        if finished is None or rng.random() < 0.05:
            client.close()
    client.close()


@pytest.mark.slow
@pytest.mark.parametrize("store", ["raft", "sqlite", "inmem"])
def test_responses_are_linearizable(tmp_path, store):
    path = "" if store == "inmem" else f'path = "{tmp_path / "data"}"'
    config = tmp_path / "caveau.hcl"
    config.write_text(f'worker_processes = 3\nstorage "{store}" {{\n {path}\n}}\n')
    run = ServerProcess(tmp_path, "-dev", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0",
              f"-config={config}")  # fmt: skip

    def workers() -> list[int]:
        return [int(pid) for pid in re.findall(r"worker process (\d+) is ready", run.log)]

    try:
        run.started().wait_for(lambda: len(workers()) == 3)
        port = int(re.findall(r'addr: "127\.0\.0\.1:(\d+)"', run.out)[0])
        history: dict[str, list[Operation]] = defaultdict(list)
        client = http.client.HTTPConnection("127.0.0.1", port)
        for key in range(KEYS):
            began, value = time.monotonic(), str(next(VALUES))
            body = json.dumps({"data": {"value": value}})
            client.request("POST", f"/v1/secret/data/k{key}", body, {"X-Vault-Token": "root"})
            assert client.getresponse().read()
            history[f"k{key}"].append(Operation(Kind.WRITE, began, time.monotonic(), value, 1))
        client.close()
        threads = [threading.Thread(target=run_client, args=(port, history, seed)) for seed in range(CLIENTS)]
        for thread in threads:
            thread.start()
        for turn in range(6):
            one = workers()[turn % 3]
            os.kill(one, signal.SIGSTOP)
            time.sleep(0.05)
            os.kill(one, signal.SIGCONT)
            time.sleep(0.05)
        os.kill(workers()[0], signal.SIGKILL)
        for thread in threads:
            thread.join()
        assert sum(map(len, history.values())) > CLIENTS * REQUESTS * 0.9
        assert all(map(is_linearizable, history.values()))
        run.wait_for(lambda: len(workers()) == 4)
    finally:
        assert run.end() == 0, run.log
    assert "Traceback" not in run.log, run.log
