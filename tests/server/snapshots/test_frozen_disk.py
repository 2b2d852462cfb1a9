"""A real server next to a frozen file system, on which not even SIGKILL ends a write."""

import subprocess

import pytest
from caveau.tests.server.running import ServerProcess
from caveau.tests.support.api import Api
from caveau.tests.support.peers import Server, free_port
from caveau.tests.support.snapshot_schedules import CONFIG, STATUS, save_schedule, take_snapshot
from caveau.tests.support.tools import require, require_namespaces
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


@pytest.fixture
def disk(tmp_path):
    require_namespaces()
    require("fsfreeze", "mkfs.ext4")
    (path := tmp_path / "disk").mkdir()
    subprocess.run(["mkfs.ext4", "-q", tmp_path / "disk.img", "32M"], check=True)
    subprocess.run(["mount", "-o", "loop", tmp_path / "disk.img", path], check=True)
    yield path
    subprocess.run(["fsfreeze", "--unfreeze", path], check=False)
    subprocess.run(["umount", "--lazy", path], check=True)


def test_the_healthy_disk_gets_snapshots_and_the_server_stops_cleanly(disk, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    flags = "-dev", "-dev-root-token-id=root", f"-dev-listen-address={address}", f"-dev-persist={tmp_path}/data"
    server = ServerProcess(tmp_path, *flags, whole=True)
    try:
        server.started()
        api = Api(Server(f"http://{address}", "root", server.process.pid, server.log_file))
        config, status = CONFIG.replace("daily", "nas"), STATUS.replace("daily", "nas")
        api.write(config, {"storage_type": "local", "path_prefix": str(disk / "caveau"), "interval": "24h"})
        until(lambda: api.read(status)["last_snapshot_url"])
        save_schedule(api, tmp_path)
        subprocess.run(["fsfreeze", "--freeze", disk], check=True)
        taken = set()
        for _ in range(8):  # more than the event loop's executor has threads on a small machine
            api.write(config)
            taken.add(take_snapshot(api))
        assert (len(taken), bool(api.read(status)["snapshot_start"])) == (8, True)
        assert server.end() == 0
        assert "Traceback" not in server.log
    finally:
        server.process.kill()
