"""Directories that cannot be listed."""

import os

import pytest
from caveau.tests.server.offline.adoption.test_stores_peer import RAFT, SEAL, run_openbao
from caveau.tests.support.installation import Node, mount
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.tools import require_success

pytestmark = pytest.mark.long


@pytest.fixture
def node(tmp_path):
    """A node whose commands are subject to file modes, even as root."""
    wrapper = ()
    if os.geteuid() == 0:
        wrapper = "setpriv", "--bounding-set=-dac_override,-dac_read_search"
        require_success(*wrapper, "true")
    return Node(tmp_path, [*wrapper, *CAVEAU])


def lose_a_secret(node, *snapshot_directories):
    with node.running() as api:
        mount(api, "kv")
        api.write("kv/wifi", {"value": "x"})
    node.destroy("*/wifi")
    (node.data / "caveau.db.snapshot-directories").write_text("".join(f"{path}\n" for path in snapshot_directories))


def test_a_repair_does_not_ignore_a_failing_snapshot_directory(node, tmp_path):
    lose_a_secret(node, tmp_path / ("x" * 300))  # an error that needs no faulty disk
    result = node.caveau("operator", "repair", f"-config={node.config_file}")
    assert result.returncode == 1


def test_a_repair_continues_without_a_missing_or_forbidden_snapshot_directory(node, tmp_path):
    (tmp_path / "forbidden").mkdir(mode=0o300)
    lose_a_secret(node, tmp_path / "missing", tmp_path / "forbidden")
    node.repair_files()


def test_a_forbidden_data_directory_is_not_reported_as_empty(node):
    node.database.touch()
    node.data.chmod(0o300)
    result = node.caveau("operator", "repair", "data")
    assert "Error repairing the storage: data: Permission denied" in result.stderr


@pytest.fixture
def received_snapshots(tmp_path):
    """The snapshot directory of a stopped OpenBao, which ``ADOPT`` reads."""
    (tmp_path / "old/raft").mkdir(parents=True)
    (tmp_path / "new.hcl").write_text(
        f'storage "sqlite" {{ path = "data" }}\nlistener "tcp" {{ tls_disable = true }}{SEAL}'
    )
    with run_openbao(tmp_path / "old", RAFT):
        return tmp_path / "old/raft/raft/snapshots"


ADOPT = "operator", "adopt", "-config=new.hcl", "-old-config=old/server.hcl"


@pytest.mark.peer
def test_adopt_does_not_overlook_a_received_snapshot(node, received_snapshots):
    (received_snapshots / "9-1000000-1").mkdir()
    received_snapshots.chmod(0o300)
    assert node.caveau(*ADOPT).returncode


@pytest.mark.peer
def test_adopt_accepts_a_read_only_or_missing_snapshot_directory(node, received_snapshots):
    received_snapshots.chmod(0o500)
    node.succeed(*ADOPT, "-dry-run")
    received_snapshots.rmdir()
    node.succeed(*ADOPT)
