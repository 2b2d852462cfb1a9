"""The second copy of the keyring never keeps keys that have been replaced."""

import pytest
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from caveau.tests.storage.full_disk import file_size_limit

MEMBERS = Configuration((Server("a", "127.0.0.1:1"), Server("b", "127.0.0.1:2")))


def test_no_outdated_copy_remains_after_a_crash_or_a_failed_write(tmp_path):
    UnsealCopy("a", {"core/keyring": b"old"}, MEMBERS).save(tmp_path / UNSEAL_COPY)
    (tmp_path / f"{UNSEAL_COPY}.7.new").write_bytes((tmp_path / UNSEAL_COPY).read_bytes())
    with file_size_limit(0), pytest.raises(OSError, match="too large"):
        UnsealCopy("a", {"core/keyring": b"new"}, MEMBERS).save(tmp_path / UNSEAL_COPY)
    assert not list(tmp_path.iterdir())
