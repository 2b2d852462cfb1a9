"""``caveau setup`` ends an upgrade by naming the hosts whose client is older."""

import pytest
from caveau import __version__
from caveau.tests.clients.home_network import HomeServer
from caveau.tests.support.peers import free_port


def add_machine(admin, name, **report):
    code = admin.request_data("POST", "identity/machine", body={"name": name, "grants": {"secret/": "reader"}})
    credential = admin.with_settings(token=code["wrapping_token"]).request_data("POST", "sys/wrapping/unwrap")
    token = admin.write("auth/approle/login", credential)["auth"]["client_token"]
    if report:
        admin.with_settings(token=token).write("identity/machine-report", {"projects": {"/srv/app": {}}, **report})


@pytest.mark.slow
def test_an_upgrade_names_the_hosts_that_need_a_new_client(tmp_path):
    server = HomeServer(tmp_path / "server")
    assert "machine list" not in server.set_up(f"-port={free_port()}")
    assert "machine list" not in server.set_up()
    with server.running():
        admin = server.admin()
        admin.write("sys/auth/approle", {"type": "approle"})
        add_machine(admin, "nas", host="root@nas")
        add_machine(admin, "pi", host="ann@pi", client_version="0.9.0")
        add_machine(admin, "desk", host="ann@desk", client_version=__version__)
        add_machine(admin, "gone", host="root@gone")
        add_machine(admin, "runner")
        admin.write("identity/machine/gone/remove", {})
        snapshot = server.snapshot()
    newest = tmp_path / "server/.local/share/caveau/snapshots/newest.snap"
    newest.write_bytes(snapshot)
    ending = server.set_up().partition("These hosts have an older client:\n\n")[2]
    assert ending.startswith("  ann@pi (machine pi): 0.9.0\n  root@nas (machine nas): 0.11.0 or older\n\n")
    assert "on their hosts: runner This is" in " ".join(ending.split())

    newest.write_bytes(snapshot[:100])
    assert "clients were not checked" in server.set_up()
