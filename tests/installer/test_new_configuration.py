"""``caveau setup -new-config`` with real servers."""

import pytest
from caveau.installer.endpoint import Endpoint
from caveau.installer.site import Site, load_config
from caveau.tests.clients.home_network import HomeServer
from caveau.tests.support.peers import free_port

pytestmark = pytest.mark.long


def site_of(server):
    return Site(server.config.parent, server.config.parent, False, (), 0)


@pytest.mark.parametrize("flag", ["-name=vault.lan", "-proxy=https://vault.example.com"])
@pytest.mark.parametrize("damage", [b"\0" * 100, None], ids=["damaged", "missing"])
def test_the_server_returns_at_its_address_with_its_latest_write(tmp_path, flag, damage):
    server = HomeServer(tmp_path / "machine")
    server.set_up(flag, f"-port={free_port()}")
    endpoint = Endpoint.from_config(site_of(server))
    with server.running():
        server.admin().write("secret/data/wifi", {"data": {"password": "newer than any snapshot"}})
    site_of(server).notify_urls.write_text("json://127.0.0.1:1/\n")
    server.config.write_bytes(damage) if damage else server.config.unlink()
    with pytest.raises(AssertionError, match="-new-config"):
        server.set_up()

    server.set_up("-new-config")
    assert Endpoint.from_config(site_of(server)) == endpoint
    assert load_config(site_of(server)).notify.urls
    assert [file.read_bytes() for file in server.config.parent.glob("*.replaced-*")] == [damage] * bool(damage)
    with server.running():
        assert server.admin().read("secret/data/wifi")["data"]["data"] == {"password": "newer than any snapshot"}


def test_nothing_changes_unless_the_key_opens_the_data(tmp_path):
    server = HomeServer(tmp_path / "machine")
    with pytest.raises(AssertionError, match="needs the data of a server"):
        server.set_up("-new-config")
    server.set_up(f"-port={free_port()}")
    text, key = server.config.read_text(), site_of(server).unseal_key
    with server.running():
        with pytest.raises(AssertionError, match="The server is running"):
            server.set_up("-new-config")
        for wrong in ("0" * 64, "short"):
            key.write_text(wrong)
            with pytest.raises(AssertionError, match="cannot be decrypted"):
                server.set_up("-new-config")
    assert (server.config.read_text(), [*key.parent.glob("*.replaced-*")]) == (text, [])
