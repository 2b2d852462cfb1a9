"""The manual's recipe for a public wildcard certificate, with lego and Pebble."""

import contextlib
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import caveau
import pytest
from caveau.tests.clients.home_tls import Lego
from caveau.tests.delivery.sync.conftest import runs
from caveau.tests.delivery.sync.test_certificates import serial

pytestmark = [pytest.mark.long, pytest.mark.peer]


def test_a_renewal_on_one_host_reaches_the_others_even_after_an_outage(host, tmp_path, monkeypatch):
    manual = Path(caveau.__file__).with_name("docs").joinpath("certificates.md").read_text()
    grant, script, receive = re.findall(r"(?s)```sh\n(.*?)```", manual.partition("## Share a public")[2])
    with monkeypatch.context() as patch:
        patch.setenv("CAVEAU_MACHINES_DIR", str(tmp_path / "proxy"))
        host.join("proxy", "secret/proxy/")
    host.caveau("write-client", str(tmp_path / "caveau"))
    for line in grant.splitlines():
        host.caveau(*shlex.split(line)[1:])
    with contextlib.ExitStack() as stack:
        lego = Lego(tmp_path / "lego", stack)
        script = script.replace("/etc/lego", str(tmp_path / "lego")).replace(
            "--dns cloudflare", shlex.join(lego.options)
        )
        path = f"{tmp_path}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment = lego.environment | {"CAVEAU_MACHINES_DIR": str(tmp_path / "proxy"), "PATH": path}

        def cron(renewal="renew"):
            text = script.replace("action=renew", f"action='{renewal}'")
            result = subprocess.run(["sh", "-c", text], env=environment, capture_output=True, text=True)
            print(result.stderr, file=sys.__stderr__)
            return result.returncode

        assert cron() == 0
        for line in receive.replace("systemctl reload-or-restart nginx", 'sh -c "echo >>runs"').splitlines():
            host.caveau(*shlex.split(line)[1:])
        first = serial()
        assert cron() == 0
        host.sync()
        assert (serial(), runs()) == (first, 1)

        with host.server.failing():
            assert cron("renew --days 9999 --no-random-sleep") == 2
        assert cron() == 0
    host.sync()
    assert (serial() != first, runs()) == (True, 2)
    assert Path("tls.crt").read_bytes() == (tmp_path / "lego/certificates/_.example.com.crt").read_bytes()
