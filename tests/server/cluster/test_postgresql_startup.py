"""A database outage that begins after a server has connected, but before it has started, does not stop the server."""

import signal
import sys

import pytest
from caveau.tests.server.cluster.postgresql_servers import Servers

pytestmark = pytest.mark.slow

SELF_INITIALIZATION = f"""
    seal "static" {{
      current_key_id = "1"
      current_key    = "{"ab" * 32}"
    }}
    initialize "setup" {{
      request "mount" {{
        operation = "update"
        path      = "sys/mounts/kv"
        data      = {{ type = "kv" }}
      }}
    }}
"""
# A real outage cannot be timed to begin between two reads. This wrapper fails the first reads of each key instead.
FAILING_READS = """
import collections, runpy, sys
from caveau.common.errors import StoreUnreachable
from caveau.storage.postgresql.shared_store import SharedStore

real_get, reads, failures = SharedStore.get, collections.Counter(), int(sys.argv[1])

async def get(self, key):
    reads[key] += 1
    if key in ("core/migration", "core/keyring") and reads[key] <= failures:
        raise StoreUnreachable("the database is away")
    return await real_get(self, key)

SharedStore.get, sys.argv = get, sys.argv[4:]
runpy.run_module("caveau", run_name="__main__")
"""


@pytest.fixture
def servers(tmp_path, postgresql):
    servers = Servers(tmp_path, postgresql.url(postgresql.create_database()))
    yield servers
    servers.kill_all()


def failing_reads(count):
    return sys.executable, "-c", FAILING_READS, str(count)


def test_the_server_initializes_itself_after_the_outage_and_no_client_can_do_so_first(servers):
    server = servers.launch(SELF_INITIALIZATION, failing_reads(3)).started()
    assert servers.send(server, "POST", "sys/init", {})[0] in (400, 503)
    servers.wait_for_health(server, 200)
    assert servers.send(server, "POST", "sys/init", {})[0] == 400


def test_a_server_that_still_waits_for_its_checks_can_be_stopped(servers):
    server = servers.launch(wrapper=failing_reads(10**9))
    server.wait_for(lambda: "addr: " in server.out)
    assert servers.health(server) >= 400
    assert server.end(signal.SIGTERM) == 0
