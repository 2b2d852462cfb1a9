"""An empty repetition of ``tls=true`` in a stored MongoDB URL does not turn off TLS."""

import socket
import subprocess
import sys

import pytest

# The API rejects such a URL, so this opens it as the engine opens a stored one.
CONNECT = """
import asyncio, sys
from caveau.engines.database.servers.mongodb import MongoDb
asyncio.run(MongoDb({"connection_url": sys.argv[1]}).verify())
"""
TLS_HANDSHAKE = b"\x16\x03"


@pytest.fixture
def uses_tls(tmp_path):
    def connect(options):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(60)
            url = f"mongodb://a:b@127.0.0.1:{listener.getsockname()[1]}/?{options}"
            with subprocess.Popen([sys.executable, "-c", CONNECT, url], cwd=tmp_path) as client:
                try:
                    with listener.accept()[0] as connection:
                        return connection.recv(2, socket.MSG_WAITALL) == TLS_HANDSHAKE
                finally:
                    client.kill()

    return connect


def test_an_empty_repetition_does_not_turn_off_tls(uses_tls):
    results = [uses_tls("tls=true&tls="), uses_tls("ssl=true&ssl=")]
    assert all(results)


def test_tls_stays_off_unless_the_url_asks_for_it(uses_tls):
    assert not uses_tls("tls=")
    assert not uses_tls("tls=true&tls=false")
