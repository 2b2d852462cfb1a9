"""Which certificate ``machine join`` accepts."""

import subprocess

from caveau.tests.cli.machines import test_command as test_machine
from caveau.tests.support.api import Api
from caveau.tests.support.machines import add
from caveau.tests.support.peers import CAVEAU, clean_environment

site = test_machine.site


def test_a_public_certificate_is_accepted_only_from_a_proxy(site, certificate, tmp_path):
    api, proxy = Api(site[0]), site[2]
    environment = clean_environment(tmp_path) | {"SSL_CERT_FILE": certificate.cert}

    def joins(name, **fields):
        code = add(api, name, **fields)["join_code"]
        command = [*CAVEAU, "machine", "join"]
        return not subprocess.run(command, input=code, env=environment, text=True, check=False).returncode

    assert joins("direct")
    assert joins("proxied", address=proxy)
    assert not joins("pinned", address=proxy, ca="server")
