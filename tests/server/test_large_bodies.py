"""Many large request bodies, sent concurrently to a server with little memory."""

import http.client
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from caveau.tests.server.running import ServerProcess, port_of

pytestmark = pytest.mark.timing

_MEMORY_LIMIT_KIB = "400000"  # KiB
_BODY = b'{"data":{%b}}' % b",".join(b'"%d":"%b"' % (number, b"A" * 1_000_000) for number in range(31))


def request_status(port: int, method: str, path: str, body: bytes = b"", token: str = "root") -> int:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=300)
    try:
        connection.request(method, f"/v1/{path}", body, {"X-Vault-Token": token})
        response = connection.getresponse()
        response.read()
        return response.status
    finally:
        connection.close()


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("token", "expected"), [("root", {204, 503}), ("wrong", {403}), ("", {403})])
def test_a_server_with_400_mb_survives_twenty_bodies_of_31_mb(tmp_path: Path, token: str, expected: set[int]) -> None:
    limited = ("sh", "-c", f'ulimit -d {_MEMORY_LIMIT_KIB} && exec "$@"', "sh")
    run = ServerProcess(tmp_path, "-dev", "-dev-root-token-id=root", "-dev-listen-address=127.0.0.1:0", wrapper=limited)
    try:
        port = port_of(run.started())
        with ThreadPoolExecutor(20) as clients:
            futures = [clients.submit(request_status, port, "POST", "cubbyhole/large", _BODY, token) for _ in range(20)]
            while not all(future.done() for future in futures):
                assert request_status(port, "POST", "secret/data/small", b'{"data":{"a":"b"}}') == 200
                assert request_status(port, "GET", "secret/data/small") == 200
        statuses = Counter(future.result() for future in futures)
        assert set(statuses) <= expected, run.log
        assert statuses[min(expected)] > 0
    finally:
        assert run.end() == 0, run.log
