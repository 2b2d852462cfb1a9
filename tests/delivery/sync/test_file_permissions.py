"""A file takes neither its ACL nor its mode from another user."""

import os
import re
import struct
import subprocess
from pathlib import Path

import pytest
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.tools import require_namespaces

pytestmark = pytest.mark.slow
OTHER_USER = 4242


@pytest.fixture
def sync(host):
    require_namespaces()  # implies root
    return lambda *words: subprocess.run([*CAVEAU, "sync", *words], check=True)


def test_a_default_acl(sync):
    def inherits(directory, owner, file):
        Path(directory).mkdir()
        os.chown(directory, owner, owner)
        entries = (1, 7, -1), (2, 5, OTHER_USER), (4, 0, -1), (16, 5, -1), (32, 0, -1)
        acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
        os.setxattr(directory, "system.posix_acl_default", acl)
        sync("add", f"-file={directory}/{file}", "-mode=0640", "-field=PW", "secret/nas/app")
        return "system.posix_acl_access" in os.listxattr(f"{directory}/{file}")

    assert inherits("own", 0, "new/pw")
    assert not inherits("foreign", OTHER_USER, "pw")
    assert not inherits("above", OTHER_USER, "new/pw")


def test_the_mode_of_a_replaced_file(host, sync):
    def replace_file(mode):
        file.unlink()
        file.write_text("other")
        file.chmod(mode)
        sync("-force", ".")
        assert file.read_text() == "hunter2"
        return file.stat().st_mode & 0o777

    file = Path("data/pw")
    file.parent.mkdir()
    os.chown(file.parent, OTHER_USER, OTHER_USER)
    sync("add", f"-file={file}", "-field=PW", "secret/nas/app")
    file.chmod(0o640)
    host.rotate("hunter2")
    sync()
    assert replace_file(0o640) == 0o640  # as an editor does
    assert not replace_file(0o644) & 0o004


def test_a_deleted_file_returns_with_its_owner_and_mode(host):
    require_namespaces()
    host.sync("add", "-file=pw", "-field=PW", "secret/nas/app")
    file = Path("pw")
    os.chown(file, OTHER_USER, OTHER_USER + 1)
    file.chmod(0o640)
    host.sync()
    file.unlink()
    host.sync()
    status = file.stat()
    assert (status.st_uid, status.st_gid, status.st_mode & 0o777) == (OTHER_USER, OTHER_USER + 1, 0o640)


@pytest.mark.parametrize(("mount", "is_advised"), [("./keys:/keys", True), (".:/app", False)])
def test_no_advice_closes_a_directory_that_a_container_mounts(host, monkeypatch, mount, is_advised):
    monkeypatch.setattr("caveau.delivery.sync.delivery.stat.S_IXOTH", 0o100)  # The test's directory is private.
    monkeypatch.setattr("caveau.delivery.sync.add._find_compose", lambda project: [])
    Path("compose.yaml").write_text(f"services: {{db: {{volumes: [{mount}]}}}}")
    output = host.sync("add", "-file=keys/pw", "-field=PW", "-mode=0644", "secret/nas/app")
    assert "Every user of this host can read" in output
    assert re.findall("chmod o-x (.*)", output) == [str(Path.cwd())] * is_advised
