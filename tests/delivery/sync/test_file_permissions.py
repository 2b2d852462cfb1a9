"""A file takes neither its ACL nor its mode from another user."""

import os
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
