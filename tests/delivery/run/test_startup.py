"""A program starts from offline copies after an outage, and never after a denial."""

import time

import pytest
from caveau.cli.errors import CommandError
from caveau.cli.machines.credentials import DIRECTORY_VARIABLE, MachineCredential, store_credential
from caveau.delivery.offline_copies import OfflineCopies
from caveau.delivery.run.startup import Events, Startup
from caveau.delivery.run.watcher import Watcher
from caveau.delivery.session import MachineSession

SECRETS = {"secret/a": {"PW": "a"}, "secret/b": {"PW": "b"}}


def read(*paths):
    session, events = MachineSession("nas", time.monotonic), Events()
    events.follow(Watcher(session, paths, 60, time.monotonic, keeps_copies=True).read_once())
    return Startup(paths, OfflineCopies(session.credential)).wait(events, 120, "")


@pytest.fixture(autouse=True)
def _joined(caveau, tmp_path, monkeypatch):
    caveau.seed(SECRETS)
    caveau.write("sys/auth/hosts", {"type": "approle"})
    caveau.write("sys/policies/acl/nas", {"policy": 'path "secret/*" { capabilities = ["read"] }'})
    caveau.write("auth/hosts/role/nas", {"role_id": "nas", "token_policies": "nas"})
    secret_id = caveau.write("auth/hosts/role/nas/secret-id", {})["data"]["secret_id"]
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(tmp_path))
    (tmp_path / "nas").mkdir(0o700)
    store_credential(MachineCredential("nas", caveau.address, "", "hosts/", "nas", secret_id))
    assert read(*SECRETS) == SECRETS


def test_only_the_unavailable_secret_comes_from_its_copy(caveau):
    caveau.seed({path: {"PW": "new"} for path in SECRETS})
    with caveau.failing(path="secret/a"):
        assert read(*SECRETS) == SECRETS | {"secret/b": {"PW": "new"}}


def test_a_denial_outweighs_an_outage_and_deletes_only_its_own_copy(caveau):
    caveau.client.delete("secret/data/a")
    with caveau.failing(path="secret/b"), pytest.raises(CommandError, match="no secret exists"):
        read(*SECRETS)
    with caveau.failing():
        assert read("secret/b") == {"secret/b": {"PW": "b"}}
        with pytest.raises(CommandError, match="no offline copy of secret/a"):
            read(*SECRETS)


def test_a_denied_login_retires_all_copies(caveau):
    caveau.client.delete("auth/hosts/role/nas")
    with pytest.raises(CommandError, match="denied the login"):
        read("secret/a")
    with caveau.failing(), pytest.raises(CommandError, match="no offline copy"):
        read("secret/b")
