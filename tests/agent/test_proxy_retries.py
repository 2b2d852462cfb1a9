"""Which writes the proxy repeats."""

import contextlib
import http.server
import subprocess
import threading

import pytest
import requests
from caveau.tests.support.peers import CAVEAU, clean_environment, free_port
from caveau.tests.support.waiting import until

SECRET = "cubbyhole/a"


@contextlib.contextmanager
def proxy_for_failing_server(tmp_path, first_status):
    """Yield the URL of a secret behind a proxy, and the writes that the server has received.

    The server responds to the first with ``first_status``, or closes the connection if that is None.
    """
    writes = []

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self, status=204):
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def do_PUT(self):
            writes.append(self.path)
            status = first_status if len(writes) == 1 else 204
            self.close_connection = status is None
            if status is not None:
                self.do_GET(status)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        port = free_port()
        (tmp_path / "proxy.hcl").write_text(
            f'vault {{ address = "http://127.0.0.1:{server.server_port}" }}\napi_proxy {{}}\n'
            f'listener "tcp" {{\n address = "127.0.0.1:{port}"\n tls_disable = true\n}}\n'
        )
        command, url = [*CAVEAU, "proxy", "-config=proxy.hcl"], f"http://127.0.0.1:{port}/v1/{SECRET}"
        with subprocess.Popen(command, cwd=tmp_path, env=clean_environment(tmp_path)) as proxy:
            try:
                until(lambda: requests.get(url, timeout=120).ok, ignoring=requests.ConnectionError, unless=proxy.poll)
                yield url, writes
            finally:
                proxy.terminate()
                server.shutdown()


def test_the_proxy_does_not_repeat_a_write_that_may_have_been_stored(tmp_path):
    with proxy_for_failing_server(tmp_path, None) as (url, writes):
        status = requests.put(url, timeout=120).status_code
    assert (status, len(writes)) == (502, 1)


@pytest.mark.long
def test_the_proxy_repeats_a_write_that_a_sealed_server_has_rejected(tmp_path):
    with proxy_for_failing_server(tmp_path, 503) as (url, writes):
        assert (requests.put(url, timeout=120).status_code, len(writes)) == (204, 2)
