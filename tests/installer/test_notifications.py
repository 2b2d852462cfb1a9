"""The prompts of ``caveau setup -notify``."""

import subprocess
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from types import SimpleNamespace

import pytest
from caveau.cli.flags import Flags
from caveau.installer import configuration, notifications
from caveau.installer.endpoint import Endpoint
from caveau.installer.site import Site, load_config
from caveau.tests.support.peers import clean_environment


class Monitor(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.paths.append(self.path)
        self.send_response_only(404 if self.path == "/typo" else 200)
        self.end_headers()

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def monitor():
    with HTTPServer(("127.0.0.1", 0), Monitor) as server:
        server.paths = []
        Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path, tmp_path, False, (), 8200)
    configuration.write_missing_files(site, Endpoint(site.address, site.port))
    return site


def test_a_heartbeat_is_tested_before_it_is_stored(site, monitor, monkeypatch, capsys):
    def enter(*lines):
        remaining = iter(lines)
        run = SimpleNamespace(prompt=lambda *_: next(remaining), flags=Flags({"heartbeat": True}, frozenset()))
        notifications.store(site, notifications.ask_urls(run, site))

    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    host = f"127.0.0.1:{monitor.server_port}"
    enter(f"json://{host}/message", "")
    assert "There is no heartbeat" in notifications.advice(site)
    enter("", "typo", f"http://{host}/typo", f"'http://{host}/up'")
    assert monitor.paths == ["/message", "/message", "/typo", "/up"]
    assert (load_config(site).notify.heartbeat_url, notifications.advice(site)) == (f"http://{host}/up", "")
    errors = capsys.readouterr().err
    assert ("returned 404" in errors, "typo" in errors) == (True, False)


@pytest.mark.parametrize(
    "block", ['notify { urls = ["a://b"] }', 'notify {\n# heartbeat_url = ""\nurls = ["a://b"]\nheartbeat_url=""\n}']
)
def test_an_edited_block_keeps_its_settings(site, block):
    site.config_file.write_text(site.config_file.read_text() + block)
    for url in ("http://127.0.0.1/old", "http://127.0.0.1/?a=${b}&c=\\1", ""):
        notifications.store(site, notifications.Urls("", url))
    notify = load_config(site).notify
    assert (notify.urls, notify.heartbeat_url) == (("a://b",), "http://127.0.0.1/?a=${b}&c=\\1")


@pytest.mark.parametrize(
    ("flags", "variables", "advice"),
    [
        ([], {}, "needs -notify"),
        (["-notify"], {}, "needs a terminal"),
        (["-notify"], {"CAVEAU_NOTIFY_URLS": ""}, "set CAVEAU_HEARTBEAT_URL"),
    ],
)
def test_the_heartbeat_flag_is_never_ignored(tmp_path, flags, variables, advice):
    command = [sys.executable, "-m", "caveau", "setup", "-heartbeat", *flags]
    environment = clean_environment(tmp_path) | variables
    result = subprocess.run(command, cwd=tmp_path, env=environment, input="", capture_output=True, text=True)
    assert (result.returncode, advice in result.stderr) == (1, True)
