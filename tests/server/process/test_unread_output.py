"""A dev server keeps serving if nothing reads its output."""

import subprocess

import requests
from caveau.tests.support.peers import CAVEAU, free_port
from caveau.tests.support.waiting import until


def test_nobody_reads_the_output_of_a_dev_server():
    address = f"127.0.0.1:{free_port()}"
    flags = ["-dev", "-dev-root-token-id=root", "-dev-no-store-token", f"-dev-listen-address={address}"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*CAVEAU, "server", *flags], **pipes) as server, requests.Session() as session:
        session.headers["X-Vault-Token"] = "root"
        url = f"http://{address}/v1/cubbyhole//{'a' * 200}"  # Vault rejects the second slash.
        try:
            until(lambda: session.post(url, json={"a": "b"}, timeout=10).ok, ignoring=requests.ConnectionError)
            assert all(session.get(url, timeout=10).ok for _ in range(300))
        finally:
            server.kill()
