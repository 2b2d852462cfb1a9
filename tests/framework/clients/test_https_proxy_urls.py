"""A proxy variable with an ``https://`` URL."""

import socket
import subprocess
import sys

from caveau.tests.storage.seals.fake_kms import serve_json
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, caveau_server


def test_an_unsupported_proxy_is_not_bypassed():
    seen = []
    with serve_json(lambda request, body: seen.append(request.path)) as address:
        program = ["/usr/bin/env", f"http_proxy=https://{address}", "no_proxy=", *CAVEAU]
        with caveau_server(program=program) as server:
            Api(server).write("sys/auth/jwt", {"type": "jwt"})
            for host in ("127.0.0.1", "0.0.0.0"):  # both are this machine, but only the first is exempt
                url = f"http://{host}:{address.rpartition(':')[2]}/{host}"
                Api(server).call("POST", "auth/jwt/config", {"jwks_url": url})
    assert "/127.0.0.1" in seen
    assert "/0.0.0.0" not in seen


REQUEST_OF_A_SEAL = """
import asyncio, sys
from caveau.framework.clients.stdlib_http_client import StdlibHttpClient
asyncio.run(StdlibHttpClient().request("GET", sys.argv[1]))
"""


def test_a_plain_proxy_may_have_an_https_url():
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.settimeout(60)
        port = proxy.getsockname()[1]
        command = [sys.executable, "-c", REQUEST_OF_A_SEAL, f"https://0.0.0.0:{port}/"]
        with subprocess.Popen(command, env={"https_proxy": f"https://127.0.0.1:{port}"}), proxy.accept()[0] as client:
            assert client.recv(7) == b"CONNECT"
