"""A server made by ``caveau setup``, and real applications that log in through it. All listen only on loopback."""

import contextlib
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from caveau.cli.http.client import Client, ClientError
from caveau.installer.local_server import LocalServer
from caveau.installer.site import Site
from caveau.tests.clients.conftest import run
from caveau.tests.support.databases import run_process
from caveau.tests.support.forked import Forked
from caveau.tests.support.peers import clean_environment, wait_for_start
from caveau.tests.support.tools import require, require_success

HOST_NAME = "caveau.home.arpa"
CA_FILE = "caveau-ca.pem"

_UNSHARE = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--mount"]
# The setup's temporary server listens on all addresses, so it gets its own network. An empty /run hides systemd, in
# which the setup would otherwise install a service.
_PREPARE = 'mount -t tmpfs none /run; ip link set lo up; hostname "$0"; exec "$@"'
_ISOLATED = [*_UNSHARE, "--net", "--uts", "sh", "-ec", _PREPARE]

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
    """A machine whose host name is the name of ``home``. Its server runs only inside ``running``."""

    def __init__(self, home: Path, program: Sequence[str] = (sys.executable, "-P", "-m", "caveau")) -> None:
        require("ip")
        require_success(*_ISOLATED, home.name, "true")
        home.mkdir()
        self._home, self.program = home, program
        self._environment = {name: value for name, value in clean_environment(home).items() if "XDG_" not in name}
        self.config = home / ".config/caveau/caveau.hcl"
        self.ca_file = self.config.with_name("ca.pem")
        self.shown: dict[str, str] = {}

    def set_up(self, *flags: str, text: str = "") -> str:
        """Run ``caveau setup``, and return its output."""
        command = [*_ISOLATED, self._home.name, *self.program, "setup", "-yes", *flags]
        result = subprocess.run(command, env=self._environment, input=text, capture_output=True, text=True, check=False)
        assert not result.returncode, result.stdout + result.stderr
        self.shown |= dict(re.findall(r"^(Address|User|Password|Unseal key) +(\S+)$", result.stdout, re.M))
        self.config.write_text(self.config.read_text().replace('"0.0.0.0:', '"127.0.0.1:'))
        return result.stdout

    def restore(self, old: HomeServer, snapshot: bytes, *flags: str) -> str:
        """Set up this machine with only a snapshot and the key of ``old``."""
        (self._home / "saved.snap").write_bytes(snapshot)
        self.shown = dict(old.shown)
        return self.set_up(f"-restore={self._home / 'saved.snap'}", *flags, text=old.shown["Unseal key"])

    def admin(self) -> Client:
        """Log in as the administrator on the machine itself."""
        client = self._local().client
        login = client.write("auth/userpass/login/admin", {"password": self.shown["Password"]})
        return client.with_settings(token=login["auth"]["client_token"])

    def snapshot(self) -> bytes:
        return self.admin().request("GET", "sys/storage/raft/snapshot").body

    def _local(self) -> LocalServer:
        return LocalServer(Site(self.config.parent, self._home, False, (), 0))

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        log = self._home / "server.log"
        log.write_bytes(b"")
        process = Forked(["server", f"-config={self.config}"], log, log, self._home, self._environment)
        try:
            wait_for_start(process, log, self._local().version, ClientError)
            yield
        finally:
            process.terminate()
            process.wait()


def served_certificate(port: int, ca_certificate: str, name: str = HOST_NAME) -> bytes:
    """Return the certificate at a local port, in DER. Raises SSLError unless it is valid for ``name``."""
    context = ssl.create_default_context(cadata=ca_certificate)
    with socket.create_connection(("127.0.0.1", port)) as raw, context.wrap_socket(raw, server_hostname=name) as tls:
        return tls.getpeercert(binary_form=True)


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
    if CA_FILE not in command:  # as one of the system's CAs
        prefix.append(f"SSL_CERT_FILE={home / CA_FILE}")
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
    trust = [] if CA_FILE in config else ["env", f"SSL_CERT_FILE={home / CA_FILE}"]  # as one of the system's CAs
    return run_process([*_with_host_name(home), *trust, "oauth2-proxy", *flags], home, port)


def browser_client(home: Path, port: int, node: Path, **settings: str) -> contextlib.AbstractContextManager[None]:
    """Serve the static files of an application that uses oidc-client-ts with these settings."""
    home.mkdir()
    shutil.copy(node / "browser-client.html", home / "index.html")
    shutil.copy(node / "node_modules/oidc-client-ts/dist/browser/oidc-client-ts.min.js", home)
    (home / "settings.js").write_text(f"const settings = {json.dumps(settings)};")
    return run_process([sys.executable, "-m", "http.server", "--bind=127.0.0.1", str(port)], home, port)
