"""After a repair, a revocation still finds the tokens and leases that are newer than the snapshot."""

from dataclasses import replace

import pytest
from caveau.server.damage.stopped.outcome import RepairResult
from caveau.server.snapshots.records import ledger_key
from caveau.tests.storage.damage.stores import overwrite

from .conftest import snapshot_of


@pytest.mark.parametrize("lost", ["token/parent/", "lease/token/", "the parent"])
def test_a_child_and_a_lease_do_not_outlive_their_token(history, files, tmp_path, lost):
    async def issue(server):
        await server.call(
            "update", "ssh/roles/nas", {"key_type": "otp", "default_user": "a", "cidr_list": "10.0.0.0/8"}
        )
        parent = await server.token(["root"])
        child = await server.token(["kept"], by=parent)
        await server.call("update", "ssh/creds/nas", {"ip": "10.0.0.7"}, parent)
        return parent, child, server.tenant.tokens.hash(parent), server.store.copy()

    parent, child, parent_key, entries = history.run(files("sqlite"), issue)
    (key,) = [key for key in entries if lost.replace("the parent", "token/id/") + parent_key in key]
    location = replace(history, batches=[entries]).write("sqlite", tmp_path / "damaged")
    overwrite(location.database, key.encode() + entries[key], key[:-4].encode() + b"\xff" * (4 + len(entries[key])))
    history.repair(location, snapshot=history.snapshot)

    async def revoke(server):
        await server.call("update", "auth/token/revoke", {"token": parent})
        for _ in range(2):
            await server.reap()
        return await server.alive(child), await server.keys_stored("namespaces/root/sys/lease/id/ssh/")

    assert history.run(location, revoke) == (False, [])


def test_a_ledger_is_not_taken_from_a_snapshot(history, files, tmp_path):
    """A test restore would otherwise delete the snapshot files of the original server."""
    key = ledger_key("daily")

    async def encrypt(server):
        return [server.core.seal.barrier.encrypt(key, value) for value in (b'{"files": ["original.snap"]}', b"{}")]

    old, new = history.run(files("sqlite"), encrypt)
    location = replace(history, batches=[history.entries | {key: new}]).write("sqlite", tmp_path / "damaged")
    overwrite(location.database, new, bytes(len(new)))
    outcome = history.repair(location, snapshot=snapshot_of(tmp_path, history.entries | {key: old}))
    assert outcome.results == {key: RepairResult.DISCARDED}
    assert key not in history.stored(location)
