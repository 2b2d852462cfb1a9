"""Restoring a snapshot that was taken under another root key of the same server."""

import pytest
import requests
from caveau.tests.support.installation import FILE_STORAGE, Installation

pytestmark = pytest.mark.long


def send_snapshot(api, method, content=None):
    url, headers = f"{api.server.address}/v1/sys/storage/raft/snapshot", {"X-Vault-Token": api.server.token}
    return requests.request(method, url, data=content, headers=headers, timeout=120)


@pytest.mark.parametrize("storage", ["file", "raft"])
def test_a_snapshot_from_after_a_root_key_rotation_needs_no_force(tmp_path, storage):
    (tmp_path / "data").mkdir()
    with Installation(tmp_path, FILE_STORAGE.replace("file", storage)).running() as api:
        earlier = send_snapshot(api, "GET").content
        for _ in range(2):
            api.write("sys/rotate/root")
        api.write("cubbyhole/app", {"value": "later"})
        later = send_snapshot(api, "GET").content
        for snapshot in (earlier, later):
            assert send_snapshot(api, "POST", snapshot).ok
            api.write("sys/rotate/root")
        assert api.read("cubbyhole/app") == {"value": "later"}
    with Installation(tmp_path / "same-seal", FILE_STORAGE).running() as api:
        assert "could not verify hash file" in send_snapshot(api, "POST", later).text
