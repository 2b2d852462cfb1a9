"""Renames, restores and external certificates, with real servers."""

import pytest
from caveau.tests.clients.home_network import HOST_NAME, HomeServer, served_certificate
from caveau.tests.installer.machine import Machine
from caveau.tests.installer.test_service import PROCESS
from caveau.tests.installer.wheel import CAVEAU
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long
PROVIDER = "identity/oidc/provider/default"


def test_a_rename_moves_what_repeated_the_old_address_and_reports_the_rest(tmp_path):
    server, port = HomeServer(tmp_path / "machine"), free_port()
    server.set_up("-name=old.lan", f"-port={port}")
    old, new = f"https://old.lan:{port}", "https://caveau.example.com"
    with server.running():
        admin = server.admin()
        admin.write("identity/passkey/config", {"origins": [old]})
        admin.write(PROVIDER, {"issuer": old})
        admin.write("identity/oidc/client/gitea", {})
        admin.write("pki/config/cluster", {"path": f"{old}/v1/pki", "aia_path": "http://crl.lan"})
        admin.write("sys/namespaces/team", {})
        admin.write("sys/auth/cert", {"type": "cert"})
    assert "keeps its own issuer" in server.set_up("-new-name=other.lan")  # old.lan still works
    server.set_up("-new-name=old.lan")
    with server.running():
        read = server.admin().read
        assert read("identity/passkey/config")["data"]["origins"] == [old]
        assert read("pki/config/cluster")["data"]["path"] == f"{old}/v1/pki"
    output = server.set_up(f"-proxy={new}")
    assert "PKI URLs in team/" in output
    assert "Logins at auth/cert/" in output
    for task in ("these applications: gitea", "passkeys for old.lan no longer work", "own aia_path, http://crl.lan"):
        assert task in output
    with server.running():
        read = server.admin().read
        assert read("identity/passkey/status")["data"]["origins"] == [new]
        assert read(PROVIDER)["data"]["issuer"].startswith(new)
        cluster = read("pki/config/cluster")["data"]
        assert cluster == {"path": "", "aia_path": "http://crl.lan", "default_path": f"{new}/v1/pki"}
    server.set_up("-private-ca", "-new-name=new.lan")
    with server.running():
        for name in ("old.lan", "new.lan"):
            served_certificate(port, server.ca_file.read_text(), name)


def test_the_machines_that_must_join_again_are_named_before_the_change(tmp_path):
    server = HomeServer(tmp_path / "machine")
    server.set_up("-name=old.lan", f"-port={free_port()}")
    with server.running():
        admin, schedule = server.admin(), "sys/storage/raft/snapshot-auto/{}/daily"
        admin.write("sys/auth/approle", {"type": "approle"})
        admin.write("identity/machine", {"name": "mediabox"})
        before = admin.read(schedule.format("status"))["data"]["last_good_snapshot"]
        admin.write(schedule.format("config"), {})
        until(lambda: admin.read(schedule.format("status"))["data"]["last_good_snapshot"] != before)
    assert "join" not in server.set_up("-new-name=other.lan", "-dry-run")  # old.lan still works
    assert "mediabox" in server.set_up("-proxy=https://caveau.example.com", "-dry-run")
    assert "must join again: mediabox" in server.set_up("-proxy=https://caveau.example.com")


@pytest.mark.parametrize(
    ("old", "new", "must_join"),
    [
        ("10.255.254.1", "127.0.0.1", True),
        ("10.255.254.1", "new.lan", True),
        ("127.0.0.1", "10.255.254.1", True),
        ("127.0.0.1", "new.lan", False),
    ],
)
def test_machines_must_join_again_if_the_ip_address_changes(tmp_path, old, new, must_join):
    server = HomeServer(tmp_path / "machine")
    server.set_up(f"-name={old}", f"-port={free_port()}")
    with server.running():
        admin = server.admin()
        admin.write("sys/auth/approle", {"type": "approle"})
        admin.write("identity/machine", {"name": "mediabox"})
    assert ("must join again: mediabox" in server.set_up(f"-new-name={new}")) == must_join


def test_a_restore_without_the_external_certificate_uses_the_private_ca(tmp_path):
    pair, port = CertificateAuthority(tmp_path).issue("server", hosts=(HOST_NAME,)), free_port()
    old, new = HomeServer(tmp_path / "old"), HomeServer(tmp_path / "new")
    old.set_up(f"-name={HOST_NAME}", f"-port={port}", f"-tls-cert-file={pair.cert}", f"-tls-key-file={pair.key}")
    with old.running():
        snapshot = old.snapshot()
    pair.cert.unlink()
    assert "uses its own CA until" in new.restore(old, snapshot)
    with new.running():
        served_certificate(port, old.ca_file.read_text())


def test_the_system_service_follows_renewals_of_files_that_only_root_can_read(tmp_path):
    authority = CertificateAuthority(tmp_path)
    first, second = (authority.issue(name, hosts=(HOST_NAME,)) for name in ("first", "second"))
    live = "/srv/../root/my certs 100%/live\\"

    def install(cert, key):
        """Replace symbolic links, as certbot does."""
        for file, link in ((cert, "fullchain.pem"), (key, "privkey.pem")):
            script = 'umask 077; mkdir -p "$0"; cd "$0"; cat >"../$1"; ln -sf "../$1" "$2"'
            machine.run("sh", "-ec", script, live, file.name, link, text=file.read_text())

    def serves(pair):
        return pair.cert.read_text() in machine.run("openssl", "s_client", "-connect", "127.0.0.1:8200", check=False)

    with Machine(tmp_path / "certificates", has_wheel=True) as machine:
        install(first.cert, first.key)
        files = f"-tls-cert-file={live}/fullchain.pem", f"-tls-key-file={live}/privkey.pem"
        machine.run(CAVEAU, "setup", "-yes", f"-name={HOST_NAME}", *files)
        install(second.cert, first.key)  # an interrupted renewal
        until(lambda: "failed" in machine.run("systemctl", "is-failed", "caveau-certificate", check=False))
        machine.cut_power()
        machine.boot()
        until(lambda: serves(first))

        process = machine.run(*PROCESS)
        machine.run("systemctl", "stop", "caveau-certificate.timer")
        install(second.cert, second.key)
        until(lambda: serves(second))
        assert machine.run(*PROCESS) == process
        assert machine.run("stat", "-c", "%a %U:%G", "/etc/caveau/tls-copy.pem") == "640 root:caveau\n"

        machine.run("chown", "--no-dereference", "nobody", f"{live}/privkey.pem")
        with pytest.raises(RuntimeError, match="neither root nor the file's owner"):
            machine.run(CAVEAU, "setup", "-sync-certificate")
        machine.run("chown", "nobody", f"{live}/privkey.pem")
        machine.run("systemctl", "restart", "caveau-certificate")

        machine.run(CAVEAU, "setup", "-yes", "-private-ca")
        assert not machine.created("tls-copy.pem") | machine.created("caveau-certificate*")
        machine.run("sh", "-lc", f"caveau status -tls-server-name={HOST_NAME}")
        machine.run(CAVEAU, "setup", "-yes", *files)
        assert serves(second)
        machine.run(CAVEAU, "setup", "-yes", "-undo")
        assert not machine.created("caveau-certificate*")
