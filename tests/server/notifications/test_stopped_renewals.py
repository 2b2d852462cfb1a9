"""The owner hears once that real Caddy has stopped renewing its certificate."""

import os
import signal
import time

import pytest
from caveau.tests.engines.pki.acme.dns_server import serve_dns
from caveau.tests.support.databases import run_process
from caveau.tests.support.installation import FILE_STORAGE, Installation
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long

HEALTHY_SECONDS = 30
# A certificate lasts 12 days, of which a sixth and HEALTHY_SECONDS remain, so Caddy renews it at each of its checks.
ROLE = {
    "allow_any_name": True, "key_type": "any", "not_before_duration": "240h",
    "ttl": 2 * 86400 + HEALTHY_SECONDS * 6 // 5,
}  # fmt: skip
CADDYFILE = """{{
    admin off
    default_bind {address}
    skip_install_trust
    ocsp_stapling off
    renew_interval 3s
    cert_issuer acme {{
        dir {directory}
        test_dir {directory}
    }}
}}
web.example {{
    respond "hello"
}}
http://:{port} {{
    bind 127.0.0.1
}}
"""


def test_stopping_caddy_leads_to_one_notification(tmp_path, mailbox):
    if os.geteuid():
        pytest.skip("only root may listen at port 80 and 443 here")
    address, port = "127.{}.{}.{}".format(*os.urandom(2), 1 + os.urandom(1)[0] % 250), free_port()
    notify = f'\nnotify {{\n urls = ["{mailbox.url}"]\n delay = "2s"\n}}\n'
    (tmp_path / "dns").mkdir()
    with (
        Installation(tmp_path / "server", FILE_STORAGE + notify).running() as api,
        serve_dns(tmp_path / "dns") as names,
    ):
        names.host("web.example", address)
        base, loopback = f"{api.server.address}/v1/pki", "127.0.0.0/8"
        api.write("sys/mounts/pki", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})
        api.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec", "ttl": "87600h"})
        api.write("pki/roles/web", ROLE)
        api.write("pki/config/cluster", {"path": base})
        api.write("pki/config/expiry", {"enabled": True})
        network = {"dns_resolver": names.address, "allowed_addresses": loopback}
        api.write("pki/config/acme", {"enabled": True, "challenge_permitted_ip_ranges": loopback, **network})

        def problems_during(seconds: float) -> set[str]:
            """Have the server check once a second instead of once a minute, and return every cause that it lists."""
            causes, end = set(), time.monotonic() + seconds
            while time.monotonic() < end:
                os.kill(api.server.pid, signal.SIGHUP)
                time.sleep(1)
                causes |= {problem["cause"] for problem in api.read("sys/problems")["problems"]}
            return causes

        def count_certificates() -> int:
            return len(api.read("pki/certs?list=true")["keys"]) - 1

        config = CADDYFILE.format(address=address, directory=f"{base}/roles/web/acme/directory", port=port)
        (tmp_path / "Caddyfile").write_text(config)
        with run_process([find("caddy"), "run", "--config=Caddyfile"], tmp_path, port):
            until(count_certificates, problem=(tmp_path / "log").read_text)
            assert (problems_during(HEALTHY_SECONDS + 15), mailbox.messages) == (set(), [])
            assert count_certificates() > 3
        until(lambda: problems_during(1) and mailbox.messages, HEALTHY_SECONDS + 120)
        (cause,) = problems_during(15)
    assert cause.startswith("the newest certificate for web.example expires at")
    (message,) = mailbox.messages
    assert "has a problem: an issued certificate expires, and has not been renewed" in message
    assert "web.example" not in message
