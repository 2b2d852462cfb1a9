"""With auto-unseal, the ``bao operator`` commands print the same output for Caveau as for OpenBao."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from caveau.tests.support.peers import (
    CAVEAU,
    Server,
    bao_binary,
    clean_environment,
    server_at,
    wait_until_auto_unseal_stops,
)

from .test_auto_unseal import wait_until_active

CONFIG = """
storage "raft" {
  path    = "$HOME"
  node_id = "a"
}
listener "tcp" {
  address     = "127.0.0.1:$PORT"
  tls_disable = true
  disable_unauthed_rekey_endpoints         = false
  disable_unauthed_generate_root_endpoints = false
}
api_addr     = "http://127.0.0.1:$PORT"
cluster_addr = "http://127.0.0.1:1"
seal "static" {
  current_key_id = "1"
  current_key    = "%s"
}
""" % ("6b" * 32)
SERVER_SPECIFIC_PREFIXES = (
    "Cluster",
    "Version",
    "Build Date",
    "Commit Date",
    "HA ",
    "Active",
    "Install Time",
    "Encryption Count",
    "Raft",
    "OTP Length",
)
SECRET = re.compile(r"(hv)?s\.\w{20,}|\S*\d[\w+/=.-]{15,}")


class Operator:
    """Runs ``bao`` commands against one server, substituting values captured from earlier output."""

    def __init__(self, server: Server, home: Path) -> None:
        self.server, self.home = server, home
        self.variables = {"token": ""}

    def __call__(self, command: str, sent: str) -> subprocess.CompletedProcess[str]:
        environment = clean_environment(self.home) | {
            "BAO_ADDR": self.server.address,
            "BAO_TOKEN": self.variables["token"],
        }
        return subprocess.run(
            [bao_binary(), *command.format(**self.variables).split()],
            env=environment,
            input=sent.format(**self.variables),
            capture_output=True,
            text=True,
        )


def normalize_output(text: str) -> list[str]:
    """Return the lines of ``text`` without server-specific lines, and with secrets masked."""
    lines = (re.sub(r"\s+", " ", line) for line in text.splitlines() if not line.startswith(SERVER_SPECIFIC_PREFIXES))
    return [SECRET.sub("SECRET", line) for line in lines]


@pytest.mark.peer
@pytest.mark.slow
def test_operator_commands_match_openbao(tmp_path):
    homes = tmp_path / "bao", tmp_path / "caveau"
    for home in homes:
        home.mkdir()
    with server_at(homes[0], [bao_binary()], CONFIG) as bao, server_at(homes[1], CAVEAU, CONFIG) as caveau:
        operators = Operator(bao, homes[0]), Operator(caveau, homes[1])

        def same(command: str, stdin: str = "") -> None:
            theirs, ours = (operator(command, stdin) for operator in operators)
            assert [command, ours.returncode, normalize_output(ours.stdout)] == [
                command,
                theirs.returncode,
                normalize_output(theirs.stdout),
            ]

        def learn(command: str, stdin: str = "", **fields: str) -> None:
            """Run the command against both servers and capture fields of its JSON output."""
            for operator in operators:
                result = operator(command, stdin)
                assert result.returncode == 0, result.stderr
                response = json.loads(result.stdout)
                for name, field in fields.items():
                    operator.variables[name] = response[field]

        same("status")
        same("operator init -key-shares=1 -key-threshold=1")
        learn(
            "operator init -format=json -recovery-shares=3 -recovery-threshold=2",
            token="root_token",
            shares="recovery_keys_b64",
        )
        for operator in operators:
            wait_until_active(operator.server, operator.variables["token"]).adapter.close()
        same("status")
        same("operator unseal {shares[0]}")
        same("operator key-status")
        same("operator rotate")
        same("operator rekey -status -target=recovery")
        learn("operator rekey -format=json -init -target=recovery -key-shares=1 -key-threshold=1", nonce="nonce")
        same("operator rekey -status -target=recovery")
        same("operator rekey -target=recovery -nonce={nonce} -", "{shares[0]}")
        learn("operator rekey -format=json -target=recovery -nonce={nonce} -", "{shares[1]}", shares="keys_base64")
        learn("operator generate-root -format=json -init", nonce="nonce", otp="otp")
        same("operator generate-root -status")
        learn("operator generate-root -format=json -nonce={nonce} -", "{shares[0]}", encoded="encoded_token")
        same("operator generate-root -decode={encoded} -otp={otp}")
        wait_until_auto_unseal_stops(bao)
        same("operator seal")
        same("status")
        same("operator unseal {shares[0]}")
        same("status")
