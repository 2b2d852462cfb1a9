"""The manual's command for keeping the unseal key in a TPM, on a software TPM."""

import os
import re
import socket
import struct
import subprocess
from pathlib import Path

import caveau
import pytest
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.peer, pytest.mark.slow]

MANUAL = (Path(caveau.__file__).parent / "docs" / "seal.md").read_text()


@pytest.fixture
def tpm(tmp_path_factory):
    """The path of the TPM's socket."""
    directory = tmp_path_factory.mktemp("tpm")
    path = directory / "socket"
    command = [
        find("swtpm"), "socket", "--tpm2", f"--tpmstate=dir={directory}", f"--server=type=unixio,path={path}",
        f"--ctrl=type=unixio,path={path}.ctrl", "--flags=not-need-init,startup-clear",
    ]  # fmt: skip
    with subprocess.Popen(command) as process:
        try:
            until(lambda: path.exists() and Path(f"{path}.ctrl").exists())
            yield path
        finally:
            process.terminate()


def change_secure_boot_state(tpm):
    """Send TPM2_PCR_Extend for PCR 7, with a random SHA-256 digest."""
    body = struct.pack(">IIIHBHIH", 7, 9, 0x40000009, 0, 0, 0, 1, 0x0B) + os.urandom(32)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(tpm))
        connection.sendall(struct.pack(">HII", 0x8002, 10 + len(body), 0x182) + body)
        assert connection.recv(4096)[6:10] == bytes(4)


def test_the_key_can_be_decrypted_after_a_secure_boot_update(tpm):
    options = re.findall(r"`sudo systemd-creds encrypt ((?:--\S+ )+)", MANUAL)[0].split()
    command = [find("systemd-creds"), f"--tpm2-device=swtpm:path={tpm}"]
    change_secure_boot_state(tpm)
    encrypted = subprocess.check_output([*command, "encrypt", *options, "-", "-"], input=b"key")
    change_secure_boot_state(tpm)
    assert subprocess.check_output([*command, "decrypt", "--name=unseal.key", "-", "-"], input=encrypted) == b"key"
