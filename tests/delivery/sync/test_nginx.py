"""The manual's two commands on a home server with systemd, with the single-file client, nginx and curl."""

import re
import sys
from pathlib import Path

import caveau
import pytest
from caveau.tests.delivery.sync.nginx import CONFIG, WIKI, Visitor
from caveau.tests.installer.machine import TIMEOUT_SECONDS, Machine
from caveau.tests.support.tools import find, require
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.peer]

UNIT = """\
[Service]
ExecStart=%s -c /etc/nginx/nginx.conf -e stderr -g "daemon off;"
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
"""


def test_no_request_fails_through_renewals_a_revocation_an_outage_and_a_restore(tmp_path):
    require("curl")
    full = Path(sys.executable).with_name("caveau")
    manual = Path(caveau.__file__).with_name("docs").joinpath("certificates.md").read_text()
    give_names, add = re.findall(r"(?s)```sh\n(.*?)```", manual)[:2]
    with Machine(tmp_path / "nginx") as machine:

        def shell(script, text=""):
            return machine.run("sh", "-lec", f"cd /etc/nginx/tls; PATH=/srv/bin:$PATH; {script}", text=text)

        def wait_for(script):
            until(lambda: shell(f"{script}; echo done"), TIMEOUT_SECONDS, ignoring=RuntimeError)

        def wait_for_certificate(number):
            until(
                lambda: len(visitor.serials) >= number, 180, lambda: shell("journalctl -n 40; caveau sync status || :")
            )

        def revoke():
            shell(f"caveau write pki/revoke serial_number={visitor.serials[-1]}")

        machine.run("mkdir", "-p", "/etc/nginx/tls")
        (password,) = re.findall(r"(?m)^Password +(\S+)$", machine.run(full, "setup", "-yes"))
        shell("cat >/etc/nginx/nginx.conf", CONFIG % "127.0.0.1:443")
        shell("cat >/etc/systemd/system/nginx.service; systemctl daemon-reload", UNIT % find("nginx"))
        shell(f"mkdir /srv/bin; {full} write-client /srv/bin/caveau")
        shell("caveau login -method=userpass username=admin password=-", password)
        shell("""
            caveau machine add nas -field=join_code | caveau machine join
            caveau read -field=certificate pki/cert/ca >/srv/ca.pem
            caveau sync install
            sed -i 's/-watch/& -interval=2s/' /etc/systemd/system/caveau-sync-root.service
            systemctl daemon-reload; systemctl restart caveau-sync-root
            caveau secrets tune -max-lease-ttl=60s pki
        """)
        with pytest.raises(RuntimeError, match="name of this server"):
            shell("caveau machine tune nas -certificates=vault.home.arpa")
        shell(give_names)
        shell(add)
        visitor = Visitor(*machine.enter(), "curl", "--cacert", "/srv/ca.pem", "--resolve", f"{WIKI}:443:127.0.0.1")
        until(lambda: not visitor.request()[0])
        with visitor.browsing():
            wait_for_certificate(2)
            shell("caveau secrets tune -max-lease-ttl=87600h pki")
            wait_for_certificate(3)
            shell(f"{full} operator raft snapshot save /srv/snapshot")
            revoke()
            wait_for_certificate(4)

            shell("systemctl stop caveau")
            wait_for("caveau sync status | grep offline")
            shell("systemctl start caveau")
            wait_for("caveau sync status")
            assert len(visitor.serials) == 4

            shell(f"{full} operator raft snapshot restore -force /srv/snapshot")
            wait_for_certificate(5)
            wait_for("caveau machine show nas | grep current")
        print(f"{len(visitor.results)} requests")
        assert ({code for code, _ in visitor.results}, len(visitor.serials)) == ({0}, 5)
