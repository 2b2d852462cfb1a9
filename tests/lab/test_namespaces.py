"""Network namespaces, on machines with permission to create them."""

import asyncio
import ctypes
import os
import subprocess
import sys

import pytest
from caveau.lab import namespaces
from caveau.lab.links import RelayNetwork, network
from caveau.lab.namespaces import Namespaces, unsupported_reason
from caveau.lab.shape import Link

CLONE_NEWNET = 0x40000000
DIAL_SCRIPT = "import socket, sys; socket.create_connection((sys.argv[1], int(sys.argv[2])), 5).sendall(b'here')"


def test_only_traffic_between_nodes_is_delayed():
    commands = [" ".join(command) for command in Namespaces(3, Link(0.0025, 0.0005, 0.01)).commands()]
    netem_commands = [command for command in commands if "netem" in command]
    assert len(netem_commands) == 3
    assert all(c.endswith("dev peers root netem limit 100000 delay 2500us 500us loss 1.0000%") for c in netem_commands)
    assert not [c for c in Namespaces(3, Link()).commands() if "netem" in c]


def test_a_bandwidth_becomes_a_rate_in_bits():
    assert [c[-2:] for c in Namespaces(1, Link(bandwidth=1000)).commands() if "netem" in c] == [("rate", "8000bit")]


def test_loss_without_delay():
    netem_commands = [c for c in Namespaces(1, Link(0, 0, 0.001)).commands() if "netem" in c]
    assert netem_commands[0][-2:] == ("loss", "0.1000%")
    assert "delay" not in netem_commands[0]


def test_relays_are_used_on_request():
    assert isinstance(network(3, Link(0.001), ("raft",), shim=True), RelayNetwork)


async def test_the_kernel_shapes_all_links_alike():
    with pytest.raises(RuntimeError, match="all links must have the same delay, loss and bandwidth"):
        await Namespaces(2, Link()).set_links({(0, 1): Link(0.01), (1, 0): Link(0.02, cut=True)})


@pytest.mark.parametrize("policy", ["ACCEPT", "DROP"])
def test_a_firewall_on_bridges_forces_relays(tmp_path, monkeypatch, policy):
    (tmp_path / "bridged").write_text("1\n")
    for tool, output in (("iptables", f"-P FORWARD {policy}"), ("ip", ""), ("tc", "")):
        (tmp_path / tool).write_text(f"#!/bin/sh\necho '{output}'\n")
        (tmp_path / tool).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(namespaces, "_BRIDGED", tmp_path / "bridged")
    assert ("firewall" in unsupported_reason(Link())) is (policy == "DROP")


@pytest.fixture
def own_network():
    """Give this thread its own network namespace, if permitted. A browser in another test would fail its requests if
    the machine got another address."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as original:
        has_moved = libc.unshare(CLONE_NEWNET) == 0
        yield
        assert not has_moved or libc.setns(original.fileno(), CLONE_NEWNET) == 0


@pytest.mark.timing
@pytest.mark.slow
async def test_nodes_reach_each_other_and_nothing_is_left(own_network):
    if unsupported_reason(Link()):
        assert isinstance(network(2, Link(), ("raft",), shim=False), RelayNetwork)
        return
    net = Namespaces(2, Link())
    try:
        await net.start()
        assert leftovers()
        for get_address in (net.listen_address, net.direct_address):
            host, port = get_address(1, "raft")
            listen = f"import socket; s = socket.create_server(({host!r}, {port})); print('up', flush=True); " \
                     "print(s.accept()[0].recv(9))"  # fmt: skip
            server = await asyncio.create_subprocess_exec(
                *net.command_prefix(1), sys.executable, "-c", listen, stdout=asyncio.subprocess.PIPE
            )
            assert server.stdout is not None
            assert await server.stdout.readline() == b"up\n"
            dial = [sys.executable, "-c", DIAL_SCRIPT, host, str(port)]
            command = [*net.command_prefix(0), *dial] if get_address == net.listen_address else dial
            assert (await (await asyncio.create_subprocess_exec(*command)).wait()) == 0
            assert await server.stdout.read() == b"b'here'\n"
            await server.wait()
        for cut in ([], [(0, 1)], [(1, 0)], []):
            await net.set_links({pair: Link(cut=pair in cut) for pair in ((0, 1), (1, 0))})
            assert [await is_reachable(net, 0, 1), await is_reachable(net, 1, 0)] == [
                (0, 1) not in cut,
                (1, 0) not in cut,
            ]
    finally:
        await net.stop()
    assert not leftovers()


async def is_reachable(net: Namespaces, source: int, target: int) -> bool:
    """Return whether a datagram from node ``source`` reaches node ``target``."""
    host, port = net.listen_address(target, "raft")
    listen = f"import socket, sys; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(({host!r}, {port})); " \
             "print('up', flush=True); sys.stdin.read(); s.settimeout(2); print(s.recv(9))"  # fmt: skip
    send = "import socket, sys; socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', (sys.argv[1], int(sys.argv[2])))"
    server = await asyncio.create_subprocess_exec(
        *net.command_prefix(target),
        sys.executable,
        "-c",
        listen,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    assert server.stdout is not None
    assert await server.stdout.readline() == b"up\n"
    sent = await asyncio.create_subprocess_exec(
        *net.command_prefix(source), sys.executable, "-c", send, host, str(port), stderr=asyncio.subprocess.PIPE
    )
    await sent.communicate()
    return (await server.communicate(b""))[0] == b"b'x'\n"  # It waits for EOF, since sending takes time.


def leftovers() -> list[str]:
    """Return the network namespaces and links of this process. Other processes create some too."""
    listed = [["ip", "netns"], ["ip", "-br", "link"]]
    lines = [line for command in listed for line in subprocess.check_output(command, text=True).splitlines()]
    return [line for line in lines if line.startswith(f"cv{os.getpid()}")]
