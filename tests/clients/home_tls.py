"""The sources of a home server's certificate other than its own CA: lego with Pebble, and Caddy."""

import contextlib
import json
import ssl
import subprocess
import urllib.request
from pathlib import Path

from caveau.tests.clients.home_network import HOST_NAME
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import clean_environment, free_port
from caveau.tests.support.tools import require

# lego's "exec" DNS provider calls this with present or cleanup, the record's name, and its value.
_DNS_HOOK = """#!/bin/sh
[ "$1" = present ] && action=set || action=clear
exec curl -sSf --noproxy '*' -d "{\\"host\\": \\"$2\\", \\"value\\": \\"$3\\"}" http://127.0.0.1:%d/$action-txt
"""


class Lego:
    """lego, with Pebble as its public CA and a DNS server for the challenges. ``root`` is that CA's certificate."""

    def __init__(self, home: Path, stack: contextlib.ExitStack) -> None:
        require("lego", "pebble", "pebble-challtestsrv", "curl")
        (home / "dns").mkdir(parents=True)
        dns, dns_api, acme, management = (free_port() for _ in range(4))
        authority = CertificateAuthority(home)
        pair = authority.issue("pebble")
        config = {"listenAddress": f"127.0.0.1:{acme}", "managementListenAddress": f"127.0.0.1:{management}",
                  "certificate": str(pair.cert), "privateKey": str(pair.key)}  # fmt: skip
        (home / "pebble.json").write_text(json.dumps({"pebble": config}))
        (home / "hook").write_text(_DNS_HOOK % dns_api)
        (home / "hook").chmod(0o755)
        dns_server = ["pebble-challtestsrv", f"-dns01=127.0.0.1:{dns}", f"-management=127.0.0.1:{dns_api}",
                      "-http01=", "-https01=", "-tlsalpn01="]  # fmt: skip
        pebble = ["env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0", "pebble",
                  "-config=pebble.json", f"-dnsserver=127.0.0.1:{dns}"]  # fmt: skip
        stack.enter_context(run_process(dns_server, home / "dns", dns_api))
        stack.enter_context(run_process(pebble, home, acme, management))
        trust = ssl.create_default_context(cafile=authority.pem)
        with urllib.request.urlopen(f"https://127.0.0.1:{management}/roots/0", context=trust) as response:
            self.root = response.read().decode()
        self.environment = clean_environment(home) | {
            "LEGO_CA_CERTIFICATES": str(authority.pem), "EXEC_PATH": str(home / "hook"), "EXEC_POLLING_INTERVAL": "1",
        }  # fmt: skip
        self.options = [
            f"--server=https://127.0.0.1:{acme}/dir", "--dns=exec", f"--dns.resolvers=127.0.0.1:{dns}",
            "--dns.disable-cp",
        ]  # fmt: skip
        self._command = [
            "lego", f"--path={home}", "--email=admin@home.example", "--accept-tos", *self.options, "-d", HOST_NAME,
        ]  # fmt: skip
        self.certificate = home / f"certificates/{HOST_NAME}.crt"
        self.flags = [f"-tls-cert-file={self.certificate}", f"-tls-key-file={self.certificate.with_suffix('.key')}"]

    def run(self, *arguments: str) -> None:
        result = subprocess.run([*self._command, *arguments], env=self.environment, capture_output=True, text=True)
        assert not result.returncode, result.stderr


def start_caddy(home: Path, stack: contextlib.ExitStack, port: int, site_block: str) -> str:
    """Run Caddy with this site, and return the certificate of its CA, which takes the place of a public one."""
    require("caddy")
    home.mkdir()
    options = ["admin off", "local_certs", "skip_install_trust", "auto_https disable_redirects",
               "default_bind 127.0.0.1", f"storage file_system {home}"]  # fmt: skip
    (home / "Caddyfile").write_text("\n".join(["{", *options, "}", site_block]))
    stack.enter_context(run_process(["caddy", "run"], home, port))
    return (home / "pki/authorities/local/root.crt").read_text()
