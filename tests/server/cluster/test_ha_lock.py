"""Servers on a third-party ``ExclusiveStore``: the one that waits for the lock reports its status and redirects."""

import pytest
from caveau.tests.server.cluster.postgresql_servers import Servers, api_address
from caveau.tests.server.running import ServerProcess

pytestmark = [pytest.mark.timing, pytest.mark.slow]

PLUGIN = """
import asyncio, fcntl
from pathlib import Path
from urllib.parse import quote, unquote

from caveau.storage.inmem import InmemStore


class DirectoryStore(InmemStore):
    '''Stores each entry in a file. The server that has the lock also keeps all entries in memory.'''

    waits = True

    @classmethod
    def from_config(cls, config):
        store = cls()
        store.path = Path(config["path"])
        (store.path / "entries").mkdir(parents=True, exist_ok=True)
        return store

    def file(self, key):
        return self.path / "entries" / quote(key, safe="")

    async def open(self):
        self.lock = (self.path / "lock").open("w")
        while True:
            try:
                fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                await asyncio.sleep(0.02)
        self.replace({unquote(file.name): file.read_bytes() for file in (self.path / "entries").iterdir()})

    async def get(self, key):
        return self.file(key).read_bytes() if self.file(key).exists() else None

    def commit(self, batch):
        for key, value in batch.items():
            if value is None:
                self.file(key).unlink(missing_ok=True)
            else:
                (self.path / "new").write_bytes(value)
                (self.path / "new").replace(self.file(key))
        return super().commit(batch)

    async def announce(self, address):
        (self.path / "address").write_text(address)

    async def leader_address(self):
        return (self.path / "address").read_text()

    async def deposed(self):
        await asyncio.Event().wait()
"""


class PluginServers(Servers):
    """Starts servers that find the plugin by its entry point, as they would after ``pip install``."""

    def launch(self, extra_config="", wrapper=()):
        site, home = self._directory / "site", self._directory / f"server{len(self.processes)}"
        metadata = site / "directory_store-1.dist-info"
        if not self.processes:
            metadata.mkdir(parents=True)
            (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: directory-store\nVersion: 1\n")
            (metadata / "entry_points.txt").write_text("[caveau.storage]\ndirectory = directory_store:DirectoryStore\n")
            (site / "directory_store.py").write_text(PLUGIN)
        home.mkdir()
        (home / "caveau.hcl").write_text(
            f'storage "directory" {{ path = "{self._directory / "data"}" }}\n'
            'listener "tcp" {\n address = "127.0.0.1:0"\n tls_disable = true\n}\n'
        )
        environ = {"PYTHONPATH": str(site)}
        self.processes.append(ServerProcess(home, f"-config={home / 'caveau.hcl'}", whole=True, environ=environ))
        return self.processes[-1]


@pytest.fixture
def servers(tmp_path):
    servers = PluginServers(tmp_path, "")
    yield servers
    servers.kill_all()


def test_a_server_responds_while_it_waits_for_the_lock_and_then_takes_over(servers, tmp_path):
    def leader(server):
        status = servers.call(server, "GET", "sys/leader")
        return status["ha_enabled"], status["is_self"], status["leader_address"], "active_time" in status

    active = servers.add()
    servers.call(active, "POST", "kv/a", {"a": "b"})
    waiting, spare = servers.launch(), servers.launch()
    for server in (waiting, spare):
        server.wait_for(lambda server=server: "Listener 1" in server.out)

    assert (servers.health(active), servers.health(waiting)) == (200, 429)
    assert servers.send(waiting, "GET", "sys/health?standbyok=true")[0] == 200
    assert leader(active) == (True, True, api_address(active), True)
    assert leader(waiting) == (True, False, api_address(active), False)
    seal_status = servers.call(waiting, "GET", "sys/seal-status")
    assert (seal_status["initialized"], seal_status["sealed"]) == (True, True)
    for method, body in (("GET", None), ("POST", {"a": "c"})):
        status, headers, _ = servers.send(waiting, method, "kv/a?b=c", body)
        assert (status, headers.get("Location")) == (307, f"{api_address(active)}/v1/kv/a?b=c"), method
    for path in ("sys/unseal", "sys/init"):
        status, _, body = servers.send(waiting, "POST", path, {"key": servers.key})
        assert (status, b"is waiting for the HA lock" in body) == (503, True)

    (tmp_path / "data" / "address").write_text("")  # a store that cannot vouch for the address disables redirects
    assert servers.send(waiting, "GET", "kv/a")[0] == 503
    assert spare.end() == 0

    active.process.kill()
    assert servers.health(waiting.started()) == 503
    assert leader(waiting) == (True, True, api_address(waiting), True)
    assert (tmp_path / "data" / "address").read_text() == api_address(waiting)
    servers.unseal(waiting)
    assert servers.call(waiting, "GET", "kv/a")["data"] == {"a": "b"}
    assert waiting.end() == 0
