"""A snapshot schedule on a server that runs in its own process."""

import time

import requests
from caveau.tests.support.waiting import until

CONFIG, STATUS = (f"sys/storage/raft/snapshot-auto/{part}/daily" for part in ("config", "status"))


def next_second():
    """Wait until a new snapshot gets another name."""
    second = int(time.time())
    until(lambda: int(time.time()) > second)


def take_snapshot(api):
    next_second()
    before = api.read(STATUS)["last_snapshot_end"]
    api.write(CONFIG)
    until(lambda: api.read(STATUS)["last_snapshot_end"] != before)
    return api.read(STATUS)["last_snapshot_url"]


def stored(directory):
    return {str(file) for file in directory.glob("snapshots/*.snap")}


def upload(api, content, path="snapshot"):
    url, headers = f"{api.server.address}/v1/sys/storage/raft/{path}", {"X-Vault-Token": api.server.token}
    requests.post(url, content, headers=headers, timeout=120).raise_for_status()


def save_schedule(api, directory):
    """Save the schedule, and return its status after the first snapshot."""
    api.write(CONFIG, {"storage_type": "local", "path_prefix": str(directory / "snapshots"), "interval": "24h"})
    until(lambda: api.read(STATUS)["last_snapshot_url"])
    return api.read(STATUS)
