"""A repair must not bring back a credential or lift a restriction."""

from dataclasses import replace

import pytest
from caveau.server.damage.stopped.outcome import RepairResult
from caveau.server.seal.root_key import SHAMIR_KEY
from caveau.tests.storage.damage.stores import overwrite

from .conftest import write_snapshot

ROOT = "namespaces/root/"


@pytest.mark.parametrize(
    ("key", "result"),
    [
        (f"{ROOT}logical/ssh/otp/consumed", RepairResult.LOST),
        (f"{ROOT}logical/pki/acme/eab/consumed", RepairResult.LOST),
        (f"{ROOT}logical/pki/role/declared-by-nobody", RepairResult.LOST),
        (f"{ROOT}logical/x/v1/otp/secret", RepairResult.OLDER),
        (f"{ROOT}logical/pki/cert/01", RepairResult.OLDER),
        (f"{ROOT}logical/pki/revoked/01", RepairResult.LOST),
        (f"{ROOT}logical/x/config", RepairResult.LOST),
        (f"{ROOT}identity/mfa/enforcement/admins", RepairResult.LOST),
        ("core/declared-by-nobody", RepairResult.LOST),
    ],
)
def test_only_secrets_and_certificates_come_from_a_snapshot_without_consent(history, files, tmp_path, key, result):
    async def encrypt(server):
        return [server.core.seal.barrier.encrypt(key, value) for value in (b"old", b"new")]

    old, new = history.run(files("sqlite"), encrypt)
    write_snapshot(tmp_path / "old.snap", [(key.encode(), old)])
    location = replace(history, batches=[history.entries | {key: new}]).write("sqlite", tmp_path / "damaged")
    overwrite(location.database, new, bytes(len(new)))
    assert history.repair(location, snapshot=tmp_path / "old.snap", allow_older=False).results == {key: result}
    assert history.stored(location).get(key) == (old if result is RepairResult.OLDER else bytes(len(new)))


def test_the_unseal_key_from_before_a_rekey_does_not_come_back(history, files, tmp_path):
    """It would wrap the next root key, so that the replaced key shares would unseal the server again."""

    async def encrypt(server):
        return server.core.seal.barrier.encrypt(SHAMIR_KEY, bytes(32))

    write_snapshot(tmp_path / "old.snap", [(SHAMIR_KEY.encode(), history.run(files("sqlite"), encrypt))])
    location = replace(history, batches=[history.entries]).write("sqlite", tmp_path / "damaged")
    overwrite(location.database, history.entries[SHAMIR_KEY], bytes(len(history.entries[SHAMIR_KEY])))
    assert history.repair(location, snapshot=tmp_path / "old.snap").results == {SHAMIR_KEY: RepairResult.REPAIRED}
    history.run(location, lambda server: server.call("update", "sys/rotate/root"))
