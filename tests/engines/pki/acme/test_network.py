"""Tests that validation connects only to allowed addresses. Connecting is patched to fail, so no test opens a
socket.
"""

import asyncio
from ipaddress import ip_address

import aiohttp
import pytest
from caveau.engines.pki.acme import network as network_module
from caveau.engines.pki.acme.challenges import http_01, tls_alpn_01
from caveau.engines.pki.acme.network import Network, is_local_address
from caveau.engines.pki.acme.problems import ConnectionFailed, DnsFailed


class StaticNetwork(Network):
    """A network that resolves names from a table, and counts the lookups."""

    def __init__(self, *allowed: str, only=(), excluded=(), **table: list[str]) -> None:
        super().__init__("", allowed, only, excluded)
        self.table, self.lookups = table, 0

    async def _query(self, name, kind):
        self.lookups += 1
        addresses = [address for address in self.table.get(name, []) if (":" in address) == (kind == "AAAA")]
        return [type("Record", (), {"address": address}) for address in addresses]


@pytest.fixture(autouse=True)
def connection_attempts(monkeypatch):
    """The hosts of attempted connections. Every attempt fails."""
    tried = []

    async def connect(self, request, *args, **kwargs):
        tried.append(request.url.host)
        raise aiohttp.ClientConnectionError

    async def open_connection(host, *args, **kwargs):
        tried.append(host)
        raise ConnectionRefusedError

    monkeypatch.setattr(aiohttp.TCPConnector, "connect", connect)
    monkeypatch.setattr(asyncio, "open_connection", open_connection)
    return tried


FORBIDDEN = [
    "127.0.0.1", "127.8.9.10", "0.0.0.0", "169.254.0.1", "100.64.0.1",
    "224.0.0.1", "255.255.255.255", "240.0.0.1", "192.0.2.1", "::1", "::", "fe80::1", "fc00::1", "fec0::1", "ff02::1",
    "::ffff:127.0.0.1", "64:ff9b::7f00:1", "2001:db8::1", "2002:7f00:1::",
]  # fmt: skip


@pytest.mark.advisory("HCSEC-2026-06", "CVE-2026-5052")
@pytest.mark.parametrize("address", FORBIDDEN)
async def test_only_public_and_private_addresses_by_default(connection_attempts, address):
    network = StaticNetwork(a=[address])
    for name in ("a", address):
        for proof in (http_01, tls_alpn_01):
            with pytest.raises(ConnectionFailed, match="not allowed for challenge") as error:
                await proof(name, "token.print", network)
            # the client must not learn what a name resolves to
            assert name == address or address not in str(error.value)
    assert connection_attempts == []


@pytest.mark.parametrize("address", ["10.1.2.3", "172.16.0.1", "192.168.1.1", "fd12:3456::1", "::ffff:10.0.0.1"])
async def test_other_machines_in_private_networks_may_prove_their_names(address, monkeypatch):
    monkeypatch.setattr(network_module, "is_local_address", lambda found: False)
    assert await StaticNetwork(a=[address]).addresses("a") == [address]
    monkeypatch.setattr(network_module, "is_local_address", lambda found: True)
    with pytest.raises(ConnectionFailed):
        await StaticNetwork(a=[address]).addresses("a")
    assert await StaticNetwork("0.0.0.0/0", "::/0", a=[address]).addresses("a") == [address]


async def test_cloud_metadata_addresses_are_forbidden():
    for address in ("fd00:ec2::254", "fd20:ce::254"):
        with pytest.raises(ConnectionFailed):
            await StaticNetwork(a=[address]).addresses("a")


def test_the_addresses_of_this_machine_are_known():
    assert is_local_address(ip_address("127.0.0.1"))
    assert not is_local_address(ip_address("192.0.2.1"))


@pytest.fixture
def hosts(tmp_path, monkeypatch):
    (tmp_path / "hosts").write_text("10.1.2.3\tA.lan a # c\n127.0.1.1 b\nfe80::1%lo0 b\n")
    monkeypatch.setattr(network_module, "_HOSTS", tmp_path / "hosts")
    monkeypatch.setattr(network_module, "is_local_address", lambda found: False)


async def test_names_in_the_hosts_file(hosts):
    network = StaticNetwork(a=["8.8.8.8"], b=["8.8.4.4"], c=["9.9.9.9"])
    assert await network.addresses("a") == await network.addresses("a.lan") == ["10.1.2.3"]
    assert [*await network.addresses("b"), *await network.addresses("c")] == ["8.8.4.4", "9.9.9.9"]


async def test_networks_that_are_named_are_allowed_too(connection_attempts):
    network = StaticNetwork("127.0.0.0/24", "::1", a=["127.0.0.3", "127.1.1.1"], b=["::1"], c=["127.1.1.1"])
    assert await network.addresses("a") == ["127.0.0.3"]
    assert await network.addresses("b") == ["::1"]
    with pytest.raises(ConnectionFailed):
        await network.addresses("c")
    with pytest.raises(DnsFailed, match="no address"):
        await network.addresses("none")


@pytest.mark.parametrize(("ranges", "allowed"), [
    ({"only": ["8.8.0.0/16"]}, True),
    ({"only": ["8.8.8.8"], "excluded": ["9.0.0.0/8"]}, True),
    ({"only": ["9.0.0.0/8", "127.0.0.1"]}, False),
    ({"excluded": ["8.8.0.0/16"]}, False),
    ({"only": ["8.8.8.8"], "excluded": ["8.8.8.8"]}, False),
])  # fmt: skip
async def test_networks_to_which_validation_is_limited(connection_attempts, ranges, allowed):
    for address in ("8.8.8.8", "::ffff:8.8.8.8", "64:ff9b::808:808"):
        network = StaticNetwork("0.0.0.0/0", "::/0", **ranges, a=[address])
        for proof in (http_01, tls_alpn_01):
            with pytest.raises(ConnectionFailed, match="does not respond" if allowed else "not allowed for challenge"):
                await proof("a", "token.print", network)
        assert connection_attempts == ([address, address] if allowed else [])
        connection_attempts.clear()


async def test_a_limit_allows_nothing_that_was_forbidden():
    with pytest.raises(ConnectionFailed):
        await StaticNetwork(only=["127.0.0.0/8"], a=["127.0.0.1"]).addresses("a")


@pytest.mark.advisory("HCSEC-2026-06", "CVE-2026-5052")
async def test_the_address_that_was_checked_is_the_one_connected_to(connection_attempts):
    """A name that resolves differently on a second lookup (DNS rebinding) has no effect."""
    for proof in (http_01, tls_alpn_01):
        network = StaticNetwork("10.0.0.0/8", a=["10.1.2.3"])
        with pytest.raises(ConnectionFailed, match="does not respond"):
            await proof("a", "token.print", network)
        assert (connection_attempts, network.lookups) == (["10.1.2.3"], 2)
        connection_attempts.clear()
