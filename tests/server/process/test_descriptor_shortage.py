"""A server that has run out of file descriptors works again once they are free."""

import http.client
import json
import os
import resource
from contextlib import closing
from urllib.parse import urlsplit

import hvac
import pytest
from caveau.tests.support.peers import CAVEAU, free_port, server_at
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.slow]

_CONFIG = """
storage "{storage}" {{ path = "$HOME/data" }}
listener "tcp" {{
  address = "127.0.0.1:$PORT"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_disable = true
}}
audit "file" "log" {{ options {{ file_path = "$HOME/audit.log" }} }}
"""
_SCHEDULE = "sys/storage/raft/snapshot-auto/config/daily"


@pytest.mark.parametrize("storage", ["raft", "sqlite"])
def test_every_operation_works_after_a_shortage_of_descriptors(tmp_path, storage):
    with server_at(tmp_path, CAVEAU, _CONFIG.format(storage=storage, cluster_port=free_port())) as server:
        client = hvac.Client(url=server.address)
        init = client.sys.initialize(1, 1)
        client.sys.submit_unseal_keys(init["keys"])
        client.token = init["root_token"]
        client.sys.enable_secrets_engine("kv")
        client.write(_SCHEDULE, storage_type="local", path_prefix=str(tmp_path / "snapshots"), interval="24h")

        def problems():
            return client.read("sys/problems")["data"]["problems"]

        operations = [
            ("POST", "sys/mounts/transit", {"type": "transit"}),  # imports modules
            ("POST", "transit/keys/a", {"type": "ed25519"}),
            ("POST", _SCHEDULE, {}),
            ("GET", "sys/storage/raft/snapshot", None),
            *(("POST", f"kv/{number}", {"v": os.urandom(250_000).hex()}) for number in range(24)),  # fills a segment
        ]

        with closing(http.client.HTTPConnection(urlsplit(server.address).netloc, timeout=60)) as connection:

            def succeeds(method, path, body):
                connection.request(method, f"/v1/{path}", json.dumps(body or {}), {"X-Vault-Token": client.token})
                response = connection.getresponse()
                response.read()
                return response.status < 300

            assert succeeds("POST", "kv/before", {"v": "1"})
            limits = resource.prlimit(server.pid, resource.RLIMIT_NOFILE)
            resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
            failed = [operation for operation in operations if not succeeds(*operation)]
            resource.prlimit(server.pid, resource.RLIMIT_NOFILE, limits)

            assert (operations[-1] in failed) == (storage == "raft")
            for operation in failed:
                until(lambda operation=operation: succeeds(*operation))
            assert succeeds("POST", _SCHEDULE, {})  # instead of waiting for the schedule's own retry

        for _, path, body in operations[4:]:
            assert client.read(path)["data"] == body
        until(lambda: not problems(), problem=problems)
        client.adapter.close()
