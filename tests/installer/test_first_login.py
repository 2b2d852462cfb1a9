"""The client of the setup, while the server's certificate file differs from the certificate that it serves."""

import shutil

import pytest
from caveau.cli.http.client import ClientError
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import TLS, parse_address
from caveau.installer.local_server import PinnedClient
from caveau.testing import Server


@pytest.fixture(scope="module")
def running():
    with Server("-dev-tls") as server:
        yield server


@pytest.fixture
def settings(running, certificate, tmp_path):
    pinned = shutil.copy(certificate.cert, tmp_path / "pinned.pem")
    return Settings(parse_address(running.address), TLS(ca_cert=str(pinned)))


def test_a_write_is_sent_once_when_the_certificate_has_been_replaced(running, settings):
    client = PinnedClient(settings, lambda _: shutil.copy(running.environment["VAULT_CACERT"], settings.tls.ca_cert))
    written = client.with_settings(token=running.token).write("secret/data/wifi", {"data": {"password": "x"}})
    assert written["data"]["version"] == 1


def test_a_server_with_another_certificate_is_never_trusted(settings):
    with pytest.raises(ClientError, match="certificate"):
        PinnedClient(settings, lambda _: None).request("GET", "sys/health")
