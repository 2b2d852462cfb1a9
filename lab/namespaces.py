"""Links that the kernel shapes: each node has its own network namespace, with netem on its traffic to other nodes.

A node has two interfaces. ``peers`` is on a bridge with the other nodes. ``lab`` is on another bridge with the lab
process, without any delay. This needs root and iproute2, and for delayed links also the kernel's sch_netem.
"""

import asyncio
import contextlib
import os
import random
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from .shape import Link, Pair

PORT = {"raft": 8201, "api": 8200, "echo": 8300}
_BRIDGED = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")
_PEERS = "10.216.0"
_LABS = [f"10.217.{n}" for n in range(256)]  # each running lab gives the host an address in one of these subnets


def unsupported_reason(link: Link) -> str:
    """Return why network namespaces cannot provide this link here, or "" if they can."""
    if not (shutil.which("ip") and shutil.which("tc")):
        return "no iproute2"
    if _is_firewalled():
        return "a firewall, such as Docker's, drops bridged traffic"
    probe = f"caveau-probe-{os.getpid()}"
    try:
        if _command_fails("ip", "netns", "add", probe):
            return "no permission to create network namespaces"
        if link.shaped and _command_fails(*_netem_command(probe, "lo", link)):
            return "the kernel does not support netem"
    finally:
        _command_fails("ip", "netns", "del", probe)
    return ""


def _is_firewalled() -> bool:
    """Return whether iptables drops bridged traffic, as it does on a Docker host."""
    with contextlib.suppress(OSError):  # bridge filtering is not loaded, or there is no iptables
        if _BRIDGED.read_text().strip() == "1":
            rules = subprocess.run(["iptables", "-S", "FORWARD"], capture_output=True, text=True)
            return "-P FORWARD DROP" in rules.stdout
    return False


def _command_fails(*command: str) -> bool:
    """Run a command without output, and return whether it failed."""
    return subprocess.run(command, capture_output=True).returncode != 0


async def _run(*command: str) -> str:
    """Run a command and return its output. Raises RuntimeError if it fails."""
    process = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
    if process.returncode:
        raise RuntimeError(f"{' '.join(command)}: {process.stderr.strip()}")
    return process.stdout


def _netem_command(namespace: str, interface: str, link: Link) -> tuple[str, ...]:
    """Return the ``tc`` command that shapes an interface. The queue limit is larger than any load here needs."""
    shape = ["delay", f"{link.delay * 1e6:.0f}us", f"{link.jitter * 1e6:.0f}us"] if link.delay else []
    loss = ["loss", f"{link.loss:.4%}"] if link.loss else []
    rate = ["rate", f"{link.bandwidth * 8:.0f}bit"] if link.bandwidth else []
    netem = ("root", "netem", "limit", "100000", *shape, *loss, *rate)
    return ("tc", "-n", namespace, "qdisc", "replace", "dev", interface, *netem)


class Namespaces:
    """A ``Network`` of Linux network namespaces."""

    def __init__(self, nodes: int, link: Link, letter: str = "") -> None:
        """``letter`` distinguishes the networks of one process."""
        self._nodes = nodes
        self._link = link
        self._tag = f"cv{os.getpid()}{letter}"  # an interface's name has 15 characters at most
        self._nets = {"peers": _PEERS, "lab": _LABS[0]}
        self._cuts: set[tuple[int, int]] = set()

    def _name(self, node: int) -> str:
        return f"{self._tag}-n{node}"

    def command_prefix(self, node: int) -> list[str]:
        return ["ip", "netns", "exec", self._name(node)]

    def listen_address(self, node: int, service: str) -> tuple[str, int]:
        return f"{self._nets['peers']}.{node + 1}", PORT[service]

    def peer_address(self, node: int, service: str, source: int = -1) -> tuple[str, int]:
        return self.listen_address(node, service)

    def direct_address(self, node: int, service: str) -> tuple[str, int]:
        return f"{self._nets['lab']}.{node + 1}", PORT[service]

    def commands(self) -> Iterator[tuple[str, ...]]:
        """Yield the commands that create the bridges, namespaces and interfaces."""
        for kind, net in self._nets.items():
            bridge = f"{self._tag}{kind}"
            yield ("ip", "link", "add", bridge, "type", "bridge")
            yield ("ip", "link", "set", bridge, "up")
            if kind == "lab":
                yield ("ip", "address", "add", f"{net}.254/24", "dev", bridge)
        for node in range(self._nodes):
            name = self._name(node)
            yield ("ip", "netns", "add", name)
            yield ("ip", "-n", name, "link", "set", "lo", "up")
            for kind, net in self._nets.items():
                outer = f"{self._tag}{kind[1]}{node}"
                yield ("ip", "link", "add", outer, "type", "veth", "peer", "name", kind, "netns", name)
                yield ("ip", "link", "set", outer, "master", f"{self._tag}{kind}", "up")
                yield ("ip", "-n", name, "address", "add", f"{net}.{node + 1}/24", "dev", kind)
                yield ("ip", "-n", name, "link", "set", kind, "up")
            if self._link.shaped:
                yield _netem_command(name, "peers", self._link)

    async def cut(self, source: int, target: int) -> None:
        """Drop all packets from ``source`` to ``target``, without resetting connections."""
        self._cuts.add((source, target))
        await self._route("add", source, target)

    async def heal(self) -> None:
        while self._cuts:
            await self._route("del", *self._cuts.pop())

    async def _route(self, action: str, source: int, target: int) -> None:
        """Add or delete (``action``) the blackhole route from ``source`` to ``target``."""
        host, _ = self.listen_address(target, "raft")
        await _run("ip", "-n", self._name(source), "route", action, "blackhole", f"{host}/32")

    async def start(self) -> None:
        """Choose an unused IPv4 subnet, and run the commands that create the network namespaces and their links."""
        used = await _run("ip", "-4", "-brief", "address")
        self._nets["lab"] = random.choice([net for net in _LABS if f"{net}." not in used])
        for command in self.commands():
            await _run(*command)

    async def register_process(self, node: int, process: int) -> None:
        """Do nothing, because a node's namespace already identifies it."""

    async def set_links(self, links: Mapping[Pair, Link]) -> None:
        """Apply new properties to the links. Raises RuntimeError if they differ in anything but being cut."""
        shapes = {replace(link, cut=False) for link in links.values()}
        if len(shapes) > 1:
            raise RuntimeError(
                "with -netem, all links must have the same delay, loss and bandwidth. Omit -netem to set them per link"
            )
        for link in shapes - {self._link}:
            for node in range(self._nodes):
                await _run(*_netem_command(self._name(node), "peers", link))
            self._link = link
        for pair, link in links.items():
            if link.cut and pair not in self._cuts:
                await self.cut(*pair)
            elif pair in self._cuts and not link.cut:
                self._cuts.discard(pair)
                await self._route("del", *pair)

    async def stop(self) -> None:
        """Delete whatever was created. Interfaces are deleted explicitly, because deleting their namespace removes them
        only later.
        """
        await asyncio.to_thread(self._remove)

    def _remove(self) -> None:
        """Delete the lab's network interfaces and namespaces, ignoring failures."""
        for kind in self._nets:
            for node in range(self._nodes):
                _command_fails("ip", "link", "del", f"{self._tag}{kind[1]}{node}")
            _command_fails("ip", "link", "del", f"{self._tag}{kind}")
        for node in range(self._nodes):
            _command_fails("ip", "netns", "del", self._name(node))
