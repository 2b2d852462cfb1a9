"""nginx in a Compose project gets each new certificate. The container runs this host's nginx."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest
from caveau.tests.delivery.sync.compose.conftest import docker, running, service
from caveau.tests.delivery.sync.conftest import Host
from caveau.tests.delivery.sync.nginx import CONFIG, WIKI, Visitor
from caveau.tests.delivery.sync.test_certificates import give_names, revoke, serial
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.tools import find, require
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.peer]

CANNOT_CONNECT_CODES = {7, 35, 52, 55, 56}  # of curl, which has 60 for a certificate that is not valid


def write_project():
    shutil.copy(find("nginx"), "nginx")
    Path("nginx.conf").write_text(CONFIG % "unix:/sockets/https")
    system = [
        f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64", "/etc/passwd", "/etc/group") if Path(path).exists()
    ]
    web = service(
        command=["sh", "-c", "rm -f /sockets/https; exec /nginx -c /nginx.conf -e stderr -g 'daemon off;'"],
        volumes=[
            *system,
            "./nginx:/nginx",
            "./nginx.conf:/nginx.conf",
            "./sockets:/sockets",
            "./tls:/etc/nginx/tls:ro",
        ],
        tmpfs=["/run"],
    )
    Path("compose.yaml").write_text(json.dumps({"services": {"web": web, "other": service()}}))


def test_requests_fail_only_while_the_container_is_recreated(tmp_path, monkeypatch, capfd):
    require("curl")
    server, host = Installation(tmp_path / "server", RAFT), Host(None, capfd)
    (tmp_path / "app").mkdir()
    monkeypatch.chdir(tmp_path / "app")
    monkeypatch.setenv("CAVEAU_MACHINES_DIR", str(tmp_path / "machines"))
    visitor, excused = Visitor("curl", "--cacert", "ca.pem", "--unix-socket", "sockets/https"), set()

    def sync():
        """Make a pass, and return whether it has replaced the certificate."""
        start, old = len(visitor.results), serial("tls/tls.crt")
        host.sync()
        if (new := serial("tls/tls.crt")) != old:
            until(lambda: new in visitor.serials)
            excused.update(range(start, visitor.results.index((0, new))))
        return new != old

    with contextlib.ExitStack() as stack, contextlib.ExitStack() as up:
        monkeypatch.setenv("VAULT_ADDR", up.enter_context(server.running()).server.address)
        monkeypatch.setenv("VAULT_TOKEN", server.token)
        host.caveau("secrets", "enable", "-path=secret", "kv-v2")
        host.join("nas", "secret/nas/")
        give_names(host)
        Path("ca.pem").write_text(host.caveau("read", "-field=certificate", "pki/cert/ca"))
        host.caveau("secrets", "tune", "-max-lease-ttl=60s", "pki")
        write_project()
        host.sync("add", f"-certificate={WIKI}", "-file=tls/tls.crt")
        docker("compose", "up", "-d")
        other = running()["other"]
        until(lambda: not visitor.request()[0], problem=lambda: docker("compose", "logs"))
        stack.enter_context(visitor.browsing())

        until(sync, 120)
        host.caveau("secrets", "tune", "-max-lease-ttl=8760h", "pki")
        until(sync, 120)
        host.caveau("operator", "raft", "snapshot", "save", "../snapshot")
        revoke(host, "tls/tls.crt")
        assert sync()

        up.close()
        host.sync(code=2)
        assert (host.statuses(), visitor.request()[0]) == (["offline"], 0)
        api = up.enter_context(server.running())
        assert not sync()

        host.caveau("operator", "raft", "snapshot", "restore", "-force", "../snapshot")
        until(lambda: api.accepts(server.token))
        assert sync()
    failures = {index: code for index, (code, _) in enumerate(visitor.results) if code}
    print(f"{len(failures)} of {len(visitor.results)} requests failed")
    assert failures.keys() <= excused
    assert set(failures.values()) <= CANNOT_CONNECT_CODES
    assert (len(visitor.serials), running()["other"], host.statuses()) == (5, other, ["current"])
