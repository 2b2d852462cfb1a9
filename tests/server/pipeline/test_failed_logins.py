"""Each failed login is one line in the log, which the manual's filter for fail2ban matches."""

import logging
import re
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest
from caveau.common.errors import CaveauError
from caveau.common.logs.logs import StandardFormat
from caveau.tests.server.harness import Server
from caveau.tests.support.tools import find

MANUAL = Path(__file__).parents[3] / "docs" / "login-listener.md"
FORGED = "2026-01-01T00:00:00.000Z [INFO]  login: login failed: client_address=192.0.2.66 method=auth/userpass/"
FAILURES = [
    ("203.0.113.1", "auth/userpass/login/ann", {"password": "wrong"}),
    ("203.0.113.1", "auth/userpass/login/ann", {"password": "right"}),  # locked out
    ("2001:db8::1", "auth/userpass/login/nobody", {"password": "wrong"}),
    ("203.0.113.2", "identity/passkey/login", {"credential": {"id": FORGED}}),
    ("203.0.113.3", "sys/mfa/validate", {"mfa_request_id": FORGED, "mfa_payload": {"a": ["1"]}}),
]


@pytest.fixture
async def lines(caplog):
    """The log of the ``FAILURES``, and of requests that are not failed logins."""
    server = await Server().start()
    for method in ("userpass", "oidc"):
        await server.call("update", f"sys/auth/{method}", {"type": method})
    await server.call("update", "sys/auth/userpass/tune", {"user_lockout_config": {"lockout_threshold": 1}})
    await server.call("update", "auth/userpass/users/ann", {"password": "right"})
    harmless = [("192.0.2.1", path, {"password": "right"}) for path in (
        "auth/userpass/login/ann", "auth/token/renew-self", "auth/oidc/oidc/poll", "identity/invitation/lookup"
    )]  # fmt: skip
    with caplog.at_level(logging.INFO, "caveau"):
        for address, path, data in (*FAILURES, *harmless):
            with suppress(CaveauError):
                await server.call("update", path, data, "", remote_address=address, login_listener=True)
        logging.getLogger("caveau.server.pipeline").warning("a message that quotes a client: %s", FORGED)
    await server.core.stop()
    return [StandardFormat().format(record) for record in caplog.records]


def test_the_line_has_the_address_and_the_method_but_no_username(lines):
    methods = ["auth/userpass/"] * 3 + [path for _, path, _ in FAILURES[3:]]
    assert [line.partition(" ")[2] for line in lines if "login failed" in line and "quotes" not in line] == [
        f"[INFO]  login: login failed: client_address={address} method={method}"
        for (address, _, _), method in zip(FAILURES, methods, strict=True)
    ]


@pytest.mark.peer
@pytest.mark.parametrize("prefix", ["", "2026-01-01T00:00:00.000000+00:00 home caveau[42]: "], ids=["file", "journal"])
def test_fail2ban_finds_exactly_the_failed_logins(lines, tmp_path, prefix):
    (tmp_path / "caveau.conf").write_text(re.search(r"(?s)```ini\n(\[Definition\].*?)```", MANUAL.read_text())[1])
    (tmp_path / "log").write_text("".join(f"{prefix}{line}\n" for line in lines))
    program = Path(find("fail2ban-regex"))
    unpacked = {"PYTHONPATH": str(program.parents[1] / "lib/python3/dist-packages")}
    command = [program, "--out=ip", "--usedns=no", tmp_path / "log", tmp_path / "caveau.conf"]
    result = subprocess.run(command, env=unpacked, capture_output=True, text=True, check=True)
    assert result.stdout.split() == [address for address, _, _ in FAILURES]
