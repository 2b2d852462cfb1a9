"""``caveau ssh`` runs SSH with the credentials that the server has issued, and returns its exit code."""

from pathlib import Path

import pytest

from ..conftest import Runner
from ..stub import StubResponse, serving

SIGNED = StubResponse(200, {"data": {"signed_key": "certificate\n", "serial_number": "1f"}})
PASSWORD = StubResponse(200, {"data": {"key": "one-time", "ip": "127.0.0.1", "port": 2222, "username": "ann"}})
REJECTED = StubResponse(400, {"errors": ["extensions [permit-user-rc] are not on allowed list"]})


@pytest.fixture
def fake_ssh(home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A fake SSH executable that logs its arguments and the contents of the files named in its options."""
    (home / ".ssh").mkdir()
    (home / ".ssh" / "id_ecdsa.pub").write_text("public key")
    path = tmp_path / "program"
    path.write_text(
        '#!/bin/sh\necho "$@" >"$0.log"\n'
        'for each in "$@"; do [ ! -f "${each#*=}" ] || cat "${each#*=}" >>"$0.log"; done\nexit 7\n'
    )
    path.chmod(0o700)
    monkeypatch.setenv("VAULT_SSH_EXECUTABLE", str(path))
    monkeypatch.setenv("PATH", "/nowhere:/bin:/usr/bin")
    return path


def test_a_certificate(caveau: Runner, fake_ssh: Path, home: Path) -> None:
    with serving(SIGNED) as stub:
        result = caveau("ssh", f"-address={stub.address}", "-mode=ca", "-role=r", "ann@127.0.0.1", "-v", "uptime")
    assert (result.code, result.err) == (7, "")
    assert stub.requests[0].path == "/v1/ssh/sign/r"
    assert {"public_key": "public key", "valid_principals": "ann"}.items() <= stub.requests[0].body.items()
    arguments, _, logged = Path(f"{fake_ssh}.log").read_text().partition("\n")
    assert arguments.startswith(f"-i {home}/.ssh/id_ecdsa -o CertificateFile=")
    assert arguments.endswith("-o StrictHostKeyChecking=ask ann@127.0.0.1 -v uptime")
    assert logged == "certificate\n"


def test_hosts_with_certificates(caveau: Runner, fake_ssh: Path) -> None:
    with serving(SIGNED, StubResponse(200, b"ssh-ed25519 AAAA\n")) as stub:
        caveau("ssh", f"-address={stub.address}", "-mode=ca", "-role=r", "-host-key-mount-point=hosts/", "127.0.0.1")
    assert stub.requests[1].path == "/v1/hosts/public_key"
    logged = Path(f"{fake_ssh}.log").read_text()
    assert "StrictHostKeyChecking=yes" in logged
    assert logged.endswith("@cert-authority * ssh-ed25519 AAAA\n")


def test_signing_is_retried_with_the_default_extensions_of_the_role(caveau: Runner, fake_ssh: Path) -> None:
    with serving(REJECTED, SIGNED) as stub:
        result = caveau(
            "ssh", f"-address={stub.address}", "-mode=ca", "-role=r", "-no-exec", "-field=serial_number", "a@b"
        )
    assert (result.code, result.out) == (0, "1f")
    assert ["extensions" in request.body for request in stub.requests] == [True, False]


def test_a_one_time_password(caveau: Runner, fake_ssh: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shutil.which", lambda name: None)
    with serving(PASSWORD) as stub:
        result = caveau("ssh", f"-address={stub.address}", "-mode=otp", "-role=o", "ann@127.0.0.1")
    assert (result.code, result.out) == (7, "OTP for the session is: one-time\n")
    assert stub.requests[0].body == {"ip": "127.0.0.1", "username": "ann"}
    assert Path(f"{fake_ssh}.log").read_text() == "-p 2222 -o StrictHostKeyChecking=ask ann@127.0.0.1\n"


@pytest.mark.parametrize(("arguments", "code", "problem"), [
    ([], 1, "Not enough arguments"), (["a@b"], 1, "No -role"), (["-role=r", "a@b"], 1, "Unknown SSH mode"),
    (["-role=r", "-mode=ca", "a@b"], 1, "Could not find an SSH public key"),
])  # fmt: skip
def test_wrong_usage(caveau: Runner, arguments: list[str], code: int, problem: str) -> None:
    result = caveau("ssh", *arguments)
    assert result.code == code
    assert problem in result.err


@pytest.mark.parametrize("arguments", [
    "-p 2200 ann@127.0.0.1", "-vp2200 -l ann 127.0.0.1 ls -l /", "127.0.0.1 -lann -o Port=2200",
    "-J bob@jump -oUser=ann -4p 2200 eve@127.0.0.1", "-i a@b -p 2200 -- ann@127.0.0.1 mail bob@home",
])  # fmt: skip
def test_options_may_precede_the_host(caveau: Runner, fake_ssh: Path, arguments: str) -> None:
    with serving(PASSWORD) as stub:
        caveau("ssh", f"-address={stub.address}", "-mode=otp", "-role=o", "--", *arguments.split())
    assert stub.requests[0].body == {"ip": "127.0.0.1", "username": "ann"}
    assert Path(f"{fake_ssh}.log").read_text() == f"-p 2200 -o StrictHostKeyChecking=ask {arguments}\n"
