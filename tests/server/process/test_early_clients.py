"""Clients that connect while the server is starting wait, and then get a response from a server that is ready."""

import contextlib
import json
import subprocess
import sys
from http.client import HTTPConnection

import pytest

pytestmark = [pytest.mark.timing, pytest.mark.slow]

# Runs the command, but stops before the core is imported. It prints the ports that it listens on, and waits for a line.
PAUSED_SERVER = """
import gc, socket, sys
from caveau.cli.main import main

def pause(event, arguments):
    if event == "import" and arguments[0] == "caveau.server.core":
        sockets = [item for item in gc.get_objects() if type(item) is socket.socket and item.fileno() >= 0]
        print(*(item.getsockname()[1] for item in sockets), flush=True)
        sys.stdin.readline()

sys.addaudithook(pause)
sys.exit(main())
"""
DEV_FLAGS = ("-dev", "-dev-listen-address=127.0.0.1:0", "-dev-root-token-id=root", "-dev-no-store-token")


def early_responses(flags, *paths):
    """Send a GET request for each path before the server has imported its core. Return the statuses and bodies."""
    command = [sys.executable, "-c", PAUSED_SERVER, "server", *flags]
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server,
        contextlib.ExitStack() as cleanup,
    ):
        cleanup.callback(server.terminate)
        cleanup.callback(server.stdin.close)
        ports = server.stdout.readline().split()
        assert len(ports) == 1, "the server does not listen before it imports its core"
        connections = [HTTPConnection("127.0.0.1", int(ports[0]), timeout=120) for _ in paths]
        for connection, path in zip(connections, paths, strict=True):
            cleanup.callback(connection.close)
            connection.request("GET", f"/v1/{path}", headers={"X-Vault-Token": "root"})
        print(file=server.stdin, flush=True)
        responses = [connection.getresponse() for connection in connections]
        return [(response.status, json.load(response)) for response in responses]


def test_an_early_client_finds_a_dev_server_seeded_and_controllable(tmp_path):
    seed = tmp_path / "seed.json"
    seed.write_text('{"secret/app": {"password": "seeded"}}')
    flags = [*DEV_FLAGS, "-dev-control", f"-dev-seed={seed}"]
    (control_status, _), (status, secret) = early_responses(flags, "sys/dev/active", "secret/data/app")
    assert (control_status, status) == (200, 200)
    assert secret["data"]["data"] == {"password": "seeded"}


def test_an_early_client_finds_a_dev_cluster_with_three_voters():
    [(status, configuration)] = early_responses([*DEV_FLAGS, "-dev-three-node"], "sys/storage/raft/configuration")
    assert status == 200
    assert [node["voter"] for node in configuration["data"]["config"]["servers"]] == [True] * 3


def test_an_early_client_of_a_configured_server_gets_a_response(tmp_path):
    config = tmp_path / "server.hcl"
    config.write_text('storage "inmem" {}\nlistener "tcp" {\n  address = "127.0.0.1:0"\n  tls_disable = true\n}\n')
    [(status, seal_status)] = early_responses([f"-config={config}"], "sys/seal-status")
    assert (status, seal_status["initialized"]) == (200, False)
