"""The process that runs Apprise."""

import io
import json
import os
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import patch

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Sink
from caveau.server.notifications import sender
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import require


def send(url, capsys):
    message = json.dumps({"urls": [url], "title": "title", "body": "body", "type": "info"})
    with patch.dict(os.environ), patch("sys.stdin", io.TextIOWrapper(io.BytesIO(message.encode()))):
        sender.main()
    return json.loads(capsys.readouterr().out)


def test_an_exception_of_apprise_does_not_reveal_the_url(capsys):
    url = "json://ann:hunter2@127.0.0.1/topic"
    with patch("apprise.Apprise.add", side_effect=ValueError(f"cannot parse {url}")):
        assert send(url, capsys) == [False, "URL 1: Apprise failed with ValueError"]


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # from the imports of Apprise's plugins
@pytest.mark.parametrize("ntfy", ["deny-all"], indirect=True)
def test_a_denial_by_ntfy_is_reported_with_its_status(ntfy, capsys):
    assert send(ntfy.url, capsys) == [False, "URL 1: ntfy returned status 403"]
    assert send(ntfy.url.replace("://", "://ann:wrong@"), capsys) == [False, "URL 1: ntfy returned status 401"]


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()


class RedirectingWebhook(Webhook):
    """Redirects /STATUS to a page that accepts any request."""

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200 if self.path == "/page" else int(self.path[1:]))
        self.send_header("Location", "/page")
        self.end_headers()

    def do_GET(self):
        self.do_POST()


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_message_counts_as_sent_only_after_a_redirect_that_keeps_it(capsys):
    with HTTPServer(("127.0.0.1", 0), RedirectingWebhook) as server, patch("requests.Session.rebuild_method"):
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        for status, keeps_it in ((301, False), (302, False), (303, False), (307, True), (308, True)):
            is_sent, error = send(f"json://127.0.0.1:{server.server_port}/{status}", capsys)
            assert (is_sent, "use its final URL" in error) == (keeps_it, not keeps_it), status
        server.shutdown()


@pytest.fixture
def homemade_ca(tmp_path):
    """A TLS context for localhost, whose issuer ``ca.pem`` has no key usage. ``other.pem`` is unrelated."""
    require("openssl")
    request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    leaf = "-CA ca.pem -CAkey ca.key -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE"
    for name, options in (("ca", ""), ("other", ""), ("server", leaf)):
        command = f"{request} -subj /CN={name} -keyout {name}.key -out {name}.pem {options}"
        subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")
    return context


@pytest.fixture
def webhook_url(homemade_ca):
    with HTTPServer(("127.0.0.1", 0), Webhook) as server:
        server.socket = homemade_ca.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"jsons://localhost:{server.server_port}/"
        server.shutdown()


@pytest.fixture
def mail_url(homemade_ca):
    server = Controller(Sink(), hostname="127.0.0.1", port=free_port(), tls_context=homemade_ca)
    server.start()
    yield f"mailtos://localhost:{server.port}?from=a@example.com&to=b@example.com&smtp=localhost"
    server.stop()


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize("service", ["webhook_url", "mail_url"])
@pytest.mark.parametrize("trusted", ["ca", "other"])
def test_a_ca_without_a_key_usage_is_accepted_only_if_it_is_trusted(request, tmp_path, service, trusted):
    message = json.dumps({"urls": [request.getfixturevalue(service)], "title": "title", "body": "body", "type": "info"})
    command, environment = [sys.executable, "-m", sender.__name__], {"SSL_CERT_FILE": f"{tmp_path}/{trusted}.pem"}
    output = subprocess.check_output(command, input=message.encode(), env=environment, cwd=tmp_path)
    is_delivered, error = json.loads(output)
    assert (is_delivered, "untrusted TLS certificate" in error) == (trusted == "ca", trusted != "ca"), error
