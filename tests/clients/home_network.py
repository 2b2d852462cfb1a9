"""A server made by ``caveau setup``, and real applications that log in through it. All listen only on loopback."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from caveau.tests.clients.conftest import run
from caveau.tests.databases import run_process
from caveau.tests.forked import Forked
from caveau.tests.peers import clean_environment, free_port, wait_for_start
from caveau.tests.tools import require, require_success

HOST_NAME = "caveau.home.arpa"
CA_FILE = "caveau-ca.pem"

_UNSHARE = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--mount"]
# The setup's temporary server listens on all addresses, so it gets its own network. An empty /run hides systemd, in
# which the setup would otherwise install a service.
_ISOLATED = [*_UNSHARE, "--net", "sh", "-ec", 'mount -t tmpfs none /run; ip link set lo up; exec "$@"', "sh"]

_GITEA_CONFIG = """
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = OFF
[security]
INSTALL_LOCK = true
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
"""


class HomeServer:
    """A server that was set up at an IP address. Without a service manager, it runs only inside ``running``."""

    def __init__(self, home: Path) -> None:
        require("ip")
        require_success(*_ISOLATED, "true")
        home.mkdir()
        self._home, self.port = home, free_port()
        self._environment = {name: value for name, value in clean_environment(home).items() if "XDG_" not in name}
        self._config = home / ".config/caveau/caveau.hcl"
        output = self.set_up("-name=127.0.0.1", f"-port={self.port}")
        self.shown = dict(re.findall(r"^(Address|User|Password) +(\S+)$", output, re.M))
        self._config.write_text(self._config.read_text().replace('"0.0.0.0:', '"127.0.0.1:'))

    def set_up(self, *flags: str) -> str:
        """Run ``caveau setup``, and return its output."""
        command = [*_ISOLATED, sys.executable, "-P", "-m", "caveau", "setup", "-yes", *flags]
        result = subprocess.run(command, env=self._environment, input="", capture_output=True, text=True, check=False)
        assert not result.returncode, result.stdout + result.stderr
        return result.stdout

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        log = self._home / "server.log"
        log.write_bytes(b"")
        process = Forked(["server", f"-config={self._config}"], log, log, self._home, self._environment)
        trust = ssl.create_default_context(cafile=self._config.with_name("ca.pem"))
        health = f"https://127.0.0.1:{self.port}/v1/sys/health"
        try:
            wait_for_start(process, log, lambda: urllib.request.urlopen(health, context=trust).close() is None)
            yield
        finally:
            process.terminate()
            process.wait()


def _with_host_name(home: Path) -> list[str]:
    """Return a command prefix under which ``HOST_NAME`` resolves to the loopback address, without a DNS query."""
    (home / "hosts").write_text(f"127.0.0.1 localhost {HOST_NAME}\n")
    return [*_UNSHARE, "sh", "-ec", 'mount --bind "$0" /etc/hosts; exec "$@"', str(home / "hosts")]


@contextlib.contextmanager
def gitea(home: Path, port: int, ca_certificate: str, settings: str, command: str) -> Iterator[None]:
    """Install Gitea, add ``settings`` to its app.ini, run the shell ``command``, and start it."""
    require("gitea")
    (home / "custom/conf").mkdir(parents=True)
    (home / "custom/conf/app.ini").write_text(_GITEA_CONFIG.format(port=port) + settings)
    (home / CA_FILE).write_text(ca_certificate)
    prefix = [*_with_host_name(home), "env", f"GITEA_WORK_DIR={home}"]
    run(f"gitea migrate\n{command}", home, clean_environment(home), *prefix)
    with run_process([*prefix, f"SSL_CERT_FILE={home / CA_FILE}", "gitea", "web"], home, port):
        yield


def oauth2_proxy(home: Path, port: int, ca_certificate: str, config: str) -> contextlib.AbstractContextManager[None]:
    """Run oauth2-proxy with this configuration file. It refreshes its tokens every second, instead of every minute."""
    require("oauth2-proxy")
    home.mkdir()
    (home / "oauth2-proxy.cfg").write_text(config)
    (home / CA_FILE).write_text(ca_certificate)
    flags = ["--config=oauth2-proxy.cfg", f"--http-address=127.0.0.1:{port}", "--cookie-refresh=1s"]
    return run_process([*_with_host_name(home), "oauth2-proxy", *flags], home, port)


def browser_client(home: Path, port: int, node: Path, **settings: str) -> contextlib.AbstractContextManager[None]:
    """Serve the static files of an application that uses oidc-client-ts with these settings."""
    home.mkdir()
    shutil.copy(node / "browser-client.html", home / "index.html")
    shutil.copy(node / "node_modules/oidc-client-ts/dist/browser/oidc-client-ts.min.js", home)
    (home / "settings.js").write_text(f"const settings = {json.dumps(settings)};")
    return run_process([sys.executable, "-m", "http.server", "--bind=127.0.0.1", str(port)], home, port)
