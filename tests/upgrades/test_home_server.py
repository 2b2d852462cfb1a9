"""A server that an earlier ``caveau setup`` made has no stored public address."""

from pathlib import Path

import pytest
from caveau import __version__
from caveau.tests.clients.home_network import HOST_NAME, HomeServer, served_certificate
from caveau.tests.installer.test_recovery import Home
from caveau.tests.support.peers import CAVEAU, free_port
from caveau.tests.support.released import V0_2, python

pytestmark = pytest.mark.long


@pytest.mark.parametrize("has_passkeys", [False, True])
def test_an_upgrade_keeps_the_issuer_and_a_restore_finds_it(releases, tmp_path, has_passkeys):
    def issuer(server):
        return server.admin().request_data("GET", "identity/oidc/provider/default")["issuer"].partition("/v1/")[0]

    old, new, port = (
        HomeServer(tmp_path / "old", [*python(releases[V0_2]), "-m", "caveau"]),
        HomeServer(tmp_path / "new"),
        free_port(),
    )
    address = f"https://{HOST_NAME}:{port}"
    old.set_up(f"-name={HOST_NAME}", f"-port={port}")
    old.program = new.program
    old.set_up()
    with old.running():
        assert issuer(old) == address
        if has_passkeys:
            old.admin().write("identity/passkey/config", {"origins": [address]})
        snapshot = old.snapshot()
    new.restore(old, snapshot, *([] if has_passkeys else [f"-port={port}"]))
    with new.running():
        assert issuer(new) == address
        served_certificate(port, old.ca_file.read_text())


def test_the_plan_names_both_versions_and_the_restart(releases, tmp_path):
    if Path("/run/systemd/system").exists():
        pytest.skip("would change this machine's own services")
    home = Home(tmp_path, [*python(releases[V0_2]), "-m", "caveau"])
    with home.serving():
        home.program = CAVEAU
        assert f"from 0.2.0+g{V0_2} to {__version__}, when you restart" in home.setup("-dry-run").stdout
