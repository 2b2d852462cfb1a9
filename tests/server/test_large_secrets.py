"""A server with little memory can store many large secrets, however fast they are written.

CAVEAU_LARGE_SECRETS=10000 writes more of them, which takes many minutes and 20 GB of disk for each storage backend.
"""

import http.client
import json
import os
from contextlib import closing
from pathlib import Path

import pytest
from caveau.tests.support.peers import CAVEAU, server_at
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.timing

SECRET_COUNT = int(os.environ.get("CAVEAU_LARGE_SECRETS", "120"))
SECRET_SIZE_BYTES = 1_000_000  # bytes
MEMORY_LIMIT_KIB = 180 << 10  # KiB of writable memory
LIMITED = ["sh", "-c", f'ulimit -d {MEMORY_LIMIT_KIB} && exec "$@"', "sh", *CAVEAU]
CONFIG = """
listener "tcp" {
  address = "127.0.0.1:$PORT"
  tls_disable = true
}
api_addr = "http://127.0.0.1:$PORT"
cluster_addr = "https://127.0.0.1:0"
audit "file" "file" {
  options {
    file_path = "$HOME/audit.log"
  }
}
"""
STORES = {
    "sqlite": 'storage "sqlite" {\n  path = "$HOME/data"\n}',
    "raft": 'storage "raft" {\n  path = "$HOME/data"\n  node_id = "a"\n}',
}


@pytest.mark.slow
@pytest.mark.timeout(7200 if SECRET_COUNT > 1000 else 900)
@pytest.mark.parametrize("store", STORES)
def test_many_large_secrets_fit_into_little_memory(tmp_path: Path, store: str) -> None:
    with (
        server_at(tmp_path, LIMITED, STORES[store] + CONFIG) as server,
        closing(http.client.HTTPConnection(server.netloc, timeout=120)) as connection,
    ):
        headers: dict[str, str] = {}

        def send(method: str, path: str, body: str = "") -> tuple[int, bytes]:
            connection.request(method, f"/v1/{path}", body, headers)
            response = connection.getresponse()
            return response.status, response.read()

        init_result = json.loads(send("PUT", "sys/init", '{"secret_shares": 1, "secret_threshold": 1}')[1])
        headers["X-Vault-Token"] = init_result["root_token"]
        send("PUT", "sys/unseal", json.dumps({"key": init_result["keys"][0]}))
        until(lambda: send("GET", "sys/health")[0] == 200)
        assert send("POST", "sys/mounts/kv", '{"type": "kv-v2"}')[0] == 204
        for number in range(SECRET_COUNT):
            text = f"{number:010}" * (SECRET_SIZE_BYTES // 10)
            status, response = send("POST", f"kv/data/{number}", f'{{"data": {{"text": "{text}"}}}}')
            assert status == 200, (number, response, server.log.read_text()[-2000:])
        assert json.loads(send("GET", f"kv/data/{SECRET_COUNT - 1}")[1])["data"]["data"] == {"text": text}
        used = dict(line.split(":", 1) for line in Path(f"/proc/{server.pid}/status").read_text().splitlines())
        assert int(used["VmHWM"].split()[0]) < MEMORY_LIMIT_KIB
