"""Tests that OpenSSH accepts valid certificates and rejects invalid ones."""

import asyncio
import getpass
import os
import subprocess
import time
from pathlib import Path

import pytest
from caveau.tests.support.tools import find

pytestmark = pytest.mark.peer

USER = getpass.getuser()


def run(*command) -> tuple[int, str]:
    """Run a command, and return its exit status and output."""
    result = subprocess.run(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    return result.returncode, result.stdout


def sign(ssh, folder, key, **fields) -> None:
    """Write the certificate for the key in a file next to it, where OpenSSH looks for it."""
    signed = asyncio.run(ssh("update", "sign/r", public_key=(folder / f"{key}.pub").read_text(), **fields))
    (folder / f"{key}-cert.pub").write_text(signed.data["signed_key"])


@pytest.fixture
def folder(ssh, tmp_path):
    """A directory with a user key, a host key, and the client and server configuration."""
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)  # sshd needs it; normally the system service creates it
    for key in ("user", "host"):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / key)
    trusted = asyncio.run(ssh("read", "public_key")).body.decode()
    (tmp_path / "ca.pub").write_text(trusted)
    (tmp_path / "known_hosts").write_text(f"@cert-authority *.example.com {trusted}")
    (tmp_path / "sshd_config").write_text(
        f"HostKey {tmp_path}/host\nHostCertificate {tmp_path}/host-cert.pub\nTrustedUserCAKeys {tmp_path}/ca.pub\n"
        "AuthorizedKeysFile none\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nUsePAM no\n"
    )
    ssh.clock.now = time.time()
    asyncio.run(ssh.role(allowed_users="*", allow_host_certificates=True, allowed_domains="*", ttl="1h"))
    sign(ssh, tmp_path, "host", cert_type="host", valid_principals="web.example.com")
    return tmp_path


def login(folder, host="web.example.com") -> tuple[int, str]:
    """Log in to a private sshd, which is started for this connection and listens on no port."""
    options = {
        "ProxyCommand": f"{find('sshd')} -i -f {folder}/sshd_config", "UserKnownHostsFile": folder / "known_hosts",
        "GlobalKnownHostsFile": "none", "StrictHostKeyChecking": "yes", "IdentitiesOnly": "yes",
        "IdentityAgent": "none", "BatchMode": "yes",
    }  # fmt: skip
    flags = [f"-o{name}={value}" for name, value in options.items()]
    return run("ssh", "-F", "none", *flags, "-i", folder / "user", f"{USER}@{host}", "echo welcome")


def test_a_user_logs_in_to_a_host_with_certificates_on_both_sides(ssh, folder):
    sign(ssh, folder, "user", valid_principals=USER)
    assert login(folder) == (0, "welcome\n")
    status, output = login(folder, "db.example.com")  # for which the host has no certificate
    assert status == 255
    assert "Host key verification failed" in output


def test_expired_or_wrong_user_certificate_is_rejected(ssh, folder):
    sign(ssh, folder, "user", valid_principals="somebody-else")
    assert "Permission denied (publickey)" in login(folder)[1]
    ssh.clock.advance(-7200)
    sign(ssh, folder, "user", valid_principals=USER)
    assert "Permission denied (publickey)" in login(folder)[1]


def test_ssh_keygen_shows_the_certificate_fields(ssh, folder):
    role = {"allowed_users": "*", "default_extensions": {"permit-pty": ""}, "key_id_format": "{{role_name}}"}
    asyncio.run(ssh.role(**role, default_critical_options={"force-command": "uptime"}))
    sign(ssh, folder, "user", valid_principals="ann,bob")
    _, output = run("ssh-keygen", "-L", "-f", folder / "user-cert.pub")
    text = " ".join(output.split())
    assert "user certificate" in text
    assert 'Key ID: "r"' in text
    assert "Principals: ann bob Critical Options: force-command uptime Extensions: permit-pty" in text
