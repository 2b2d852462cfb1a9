"""A seeded search for faults in joining, sealing, removal, recovery, copies and the replacement of disks and keys.

An operator performs random operations among crashes and partitions, while a client writes. Any operation may fail. The
search checks that no acknowledged write is lost, that a removed disk or a copy receives none, and that an unsealed
majority serves once the faults have ended.
"""

import asyncio
import random
import shutil
from dataclasses import dataclass
from itertools import count
from math import inf
from pathlib import Path
from typing import Any

import aiohttp
from caveau.storage.raft.interface import Server
from caveau.storage.raft.repair import force
from caveau.tests.simulation.sockets import Network

from .servers import Node, ThreeServers

_RAFT = "sys/storage/raft"
_ONE_SHARE = {"secret_shares": 1, "secret_threshold": 1}
_PAUSE_SECONDS = 0.0, 0.1, 1.0, 4.0, 4.0
_PATIENCE_SECONDS = 8.0
_RECOVERY_SECONDS = 60.0
_OUTAGE_SECONDS = 12.0


class Violation(AssertionError):
    pass


@dataclass
class _Disk:
    """``home`` has a node's configuration and data. At ``removed_at``, it had certainly ceased to be a member."""

    home: Path
    removed_at: float = inf
    is_given_up: bool = False  # by a recovery, so clients do not use it even if it serves

    def find(self, *texts: str) -> list[str]:
        """Return the texts that are in its files. Storage keys are not encrypted."""
        content = b"".join(path.read_bytes().rstrip(b"\0") for path in self.home.glob("data/*") if path.is_file())
        return [text for text in texts if text.encode() in content]


def _now() -> float:
    return asyncio.get_running_loop().time()


class MembershipSearch:
    """``history`` describes the operations so far."""

    def __init__(self, servers: ThreeServers, rng: random.Random) -> None:
        self.history: list[str] = []
        self._rng, self._numbers = rng, count()
        self._nodes = [*servers.nodes.values(), *map(servers.add_spare, "de"[: rng.randrange(3)])]
        self._disks = {node: [_Disk(node.home)] for node in self._nodes}  # the last one may be a member
        self._copy = servers.add_spare("copy")
        self._keys, self._tokens = [servers.key], [self._nodes[0].token]  # newest first
        self._awaiting_key_holder: set[Node] = set()
        self._sent_at: dict[str, float] = {}  # of each acknowledged write
        for node in (*self._nodes, self._copy):
            node.retries_join = False

    async def run(self, steps: int) -> None:
        """Raises Violation."""
        weights = {
            self._join_with_shares: 3, self._join_with_token: 4, self._return_old_disk: 4, self._remove: 1,
            self._promote: 1, self._demote: 1, self._seal: 1, self._step_down: 3, self._rekey: 1, self._lock_down: 1,
            self._crash: 2, self._crash_leader: 1, self._restart: 3, self._partition: 1, self._end_faults: 1,
            self._run_copy: 2, self._recover: 1, self._recover_after_join: 1,
        }  # fmt: skip
        await self._nodes[0].write("sys/mounts/kv", type="kv")
        client = asyncio.create_task(self._keep_writing())
        try:
            for operation in [*self._rng.choices([*weights], [*weights.values()], k=steps), self._end_faults]:
                node = self._rng.choice(self._nodes)
                self._note(f"{operation.__name__.replace('_', ' ').strip()} ({node.name})")
                await operation(node)
                await asyncio.sleep(self._rng.choice(_PAUSE_SECONDS))
                if _now() > max(self._sent_at.values(), default=inf) + _OUTAGE_SECONDS:
                    self._note("end faults, because no operation succeeds without a leader")
                    await self._end_faults(node)
        finally:
            client.cancel()
            await asyncio.wait([client])
            Network.current.partition(())

    def _note(self, event: str) -> None:
        self.history.append(f"{_now():.3f} {event}")

    # Requests

    def _usable_nodes(self) -> list[Node]:
        given_up = {disk.home for disks in self._disks.values() for disk in disks if disk.is_given_up}
        return [node for node in self._nodes if node.home not in given_up]

    def _any_unsealed(self) -> Node:
        usable = self._usable_nodes()
        return self._rng.choice([node for node in usable if node.is_unsealed] or usable or [self._copy])

    async def _send(self, node: Node | None, path: str, method: str = "POST", **body: Any) -> Any:
        """Send a request, by default to any unsealed node. Returns the response if it has succeeded, or else None."""
        node = node or self._any_unsealed()
        try:
            async with asyncio.timeout(_PATIENCE_SECONDS):
                for token in tuple(self._tokens):  # it may be unknown whether a lockdown has taken effect
                    status, response = await node.request(method, path, body or None, token)
                    if status != 403:
                        break
        except TimeoutError, aiohttp.ClientError:
            status, response = 0, "no response"
        if not path.startswith(("kv", "sys/unseal")):
            self._note(f"    {path} on {node.name}: {status} {'' if 200 <= status < 300 else response}")
        return {"status": status} | (response.get("data") or response) if 200 <= status < 300 else None

    async def _write(self, node: Node | None = None) -> bool:
        name, sent_at = f"write-{next(self._numbers):05}", _now()
        if await self._send(node, f"kv/{name}", v="1"):
            self._sent_at[name] = sent_at
        return name in self._sent_at

    async def _keep_writing(self) -> None:
        while True:
            await self._write()
            await asyncio.sleep(self._rng.uniform(0.2, 2.0))

    async def _unseal(self, node: Node) -> None:
        """Try all keys, because the node may have missed a rekey."""
        for key in self._keys:
            if node.is_unsealed or await self._send(node, "sys/unseal", key=key):
                return

    # Disks

    async def _boot(self, node: Node, disk: _Disk) -> None:
        await self._crash(node)
        node.home = disk.home
        await node.start()

    async def _join(self, node: Node, **options: Any) -> None:
        """Start a node on an empty disk, and join it. If it receives no data, its previous disk is still its own."""
        disks = self._disks[node]
        disk = _Disk(disks[0].home.with_name(f"{node.name}-{next(self._numbers)}"))
        await self._boot(node, disk)
        await asyncio.sleep(self._rng.choice(_PAUSE_SECONDS))
        target = self._any_unsealed()
        non_voter = self._rng.random() < 0.15
        if await self._send(node, f"{_RAFT}/join", leader_api_addr=target.url, non_voter=non_voter, **options):
            if options:
                self._awaiting_key_holder.add(node)
            else:
                await self._unseal(node)
            await asyncio.sleep(self._rng.choice(_PAUSE_SECONDS[1:]))
        if not node.raft_status.configuration.servers:
            await self._crash(node)
            return
        self._note(f"    {disk.home.name} has replaced {disks[-1].home.name}")
        disks[-1].removed_at = min(disks[-1].removed_at, _now())
        disks.append(disk)

    async def _join_with_shares(self, node: Node) -> None:
        await self._join(node)

    async def _join_with_token(self, node: Node) -> None:
        if created := await self._send(None, f"{_RAFT}/join-token"):
            await self._remove(node)  # a token replaces no voter
            await self._join(node, join_token=created["join_token"])

    async def _return_old_disk(self, _: Node) -> None:
        if old := [(node, disk) for node, disks in self._disks.items() for disk in disks[:-1]]:
            node, disk = self._rng.choice(old)
            self._note(f"    {node.name} starts on {disk.home.name}")
            await self._boot(node, disk)
            await self._unseal(node)

    async def _run_copy(self, fallback: Node) -> None:
        """Run a copy of a member next to it, while another node restarts and the leader changes."""
        await self._end_faults(fallback)  # A copy of an unreachable member is taken for a move.
        status = self._leader().raft_status
        followers = [node for node in self._nodes if node.is_unsealed and node.name in status.connected]
        followers = [node for node in followers if status.configuration.find(node.name)]
        original, copy = self._rng.choice([self._leader(), *followers]), self._copy
        disk = _Disk(original.home.with_name(f"copy-of-{original.name}-{next(self._numbers)}"))
        self._note(f"    {disk.home.name} starts")
        await asyncio.to_thread(shutil.copytree, original.home / "data", disk.home / "data")
        copy.name, copy.home, disk.removed_at = original.name, disk.home, _now()
        await copy.start()
        await self._unseal(copy)
        for _round in range(2):
            if (other := self._rng.choice(self._nodes)) is not original and other.is_running:
                await self._boot(other, self._disks[other][-1])
                await self._unseal(other)
            await self._step_down(other)
            await asyncio.sleep(3)
        await copy.crash()
        await self._check_is_not_fed(disk)

    async def _recover(self, fallback: Node) -> None:
        """Give up all nodes but the leader. They return first, and reach a later term if they have a quorum."""
        await self._end_faults(fallback)
        survivor = self._leader()
        address = survivor.raft_status.configuration.find(survivor.name).address
        for node in sorted(self._nodes, key=lambda node: node is survivor):  # so that the leader has every write
            await self._crash(node)
        await self._force(survivor, address)
        await self._end_faults(fallback)

    async def _recover_after_join(self, fallback: Node) -> None:
        """Recover a node that was off while another one joined. That one leads the lost nodes when they return."""
        await self._end_faults(fallback)
        survivor = self._leader()
        members, stored = survivor.raft_status.configuration, dict(self._sent_at)
        strangers = [node for node in self._nodes if not members.find(node.name)]
        if not strangers or len(members.voters) < 3:  # the others need a quorum
            return
        await self._crash(survivor)
        await asyncio.sleep(_PATIENCE_SECONDS)
        await self._join(strangers[0])
        await asyncio.sleep(_PATIENCE_SECONDS)
        for node in self._nodes:
            await self._crash(node)
        await asyncio.sleep(1)
        self._sent_at = stored  # A recovery gives up the writes that only the lost nodes have.
        await self._force(survivor, members.find(survivor.name).address)
        for _ in range(10):
            if strangers[0].raft_status.role != "leader":
                await self._send(strangers[0], "sys/step-down")
                await asyncio.sleep(2)
        await self._end_faults(fallback)

    async def _force(self, survivor: Node, address: str) -> None:
        """Recover a node while all are stopped, and then start the others."""
        self._note(f"    {survivor.name} is recovered")
        lost = [node for node in self._nodes if node is not survivor]
        for node in lost:
            for disk in self._disks[node]:
                disk.removed_at, disk.is_given_up = min(disk.removed_at, _now()), True
        await asyncio.to_thread(force, survivor.home / "data", [Server(survivor.name, address)])
        for node in lost:
            await node.start()
            await self._unseal(node)
        for node in lost * 2:
            await asyncio.sleep(2)
            await self._send(node, "sys/step-down")

    def _leader(self) -> Node:
        """Return the leader, once the faults have ended."""
        current = [node for node in self._nodes if not self._disks[node][-1].is_given_up]
        return max(current, key=lambda node: (node.raft_status.role == "leader", node.raft_status.commit_index))

    # Members and keys

    async def _remove(self, node: Node) -> None:
        if await self._send(None, f"{_RAFT}/remove-peer", server_id=node.name):
            disk = self._disks[node][-1]
            disk.removed_at = min(disk.removed_at, _now())

    async def _promote(self, node: Node) -> None:
        await self._send(None, f"{_RAFT}/promote", server_id=node.name)

    async def _demote(self, node: Node) -> None:
        await self._send(None, f"{_RAFT}/demote", server_id=node.name)

    async def _seal(self, node: Node) -> None:
        await self._send(node, "sys/seal")

    async def _step_down(self, _: Node) -> None:
        await self._send(None, "sys/step-down")

    async def _rekey(self, _: Node) -> None:
        await self._send(None, "sys/rotate/root/init", "DELETE")
        if started := await self._send(None, "sys/rotate/root/init", **_ONE_SHARE, require_verification=True):
            for key in self._keys:
                if new := await self._send(None, "sys/rotate/root/update", key=key, nonce=started["nonce"]):
                    return await self._activate(new)
        return None

    async def _lock_down(self, _: Node) -> None:
        for key in self._keys:
            if new := await self._send(None, "sys/lockdown", **_ONE_SHARE, keys=[key]):
                self._tokens.insert(0, new["root_token"])
                return await self._activate(new)
        return None

    async def _activate(self, new: dict[str, Any]) -> None:
        """Verify a new key, and sometimes crash the leader meanwhile."""
        self._keys.insert(0, key := new["keys"][0])
        async with asyncio.TaskGroup() as group:
            group.create_task(self._send(None, "sys/rotate/root/verify", key=key, nonce=new["verification_nonce"]))
            if self._rng.random() < 0.4:
                await asyncio.sleep(10 ** self._rng.uniform(-2.5, 0.3))
                await self._crash_leader(self._nodes[0])

    # Faults

    async def _crash(self, node: Node) -> None:
        self._awaiting_key_holder.discard(node)
        await node.crash()

    async def _crash_leader(self, fallback: Node) -> None:
        node = next((each for each in self._nodes if each.is_running and each.raft_status.role == "leader"), fallback)
        self._note(f"    {node.name} crashes")
        await self._crash(node)

    async def _restart(self, fallback: Node) -> None:
        node = self._rng.choice([each for each in self._nodes if not each.is_running] or [fallback])
        self._note(f"    {node.name} starts")
        await self._boot(node, self._disks[node][-1])
        await self._unseal(node)

    async def _partition(self, node: Node) -> None:
        other = self._rng.choice(self._nodes)
        self._note(f"    together with {other.name}")
        Network.current.partition((node.machine, other.machine))

    # Checks

    async def _end_faults(self, _: Node) -> None:
        Network.current.partition(())
        for node, disks in self._disks.items():
            if not node.is_running or node.home != disks[-1].home:
                await self._boot(node, disks[-1])
        for disk in (disk for disks in self._disks.values() for disk in disks):
            await self._check_is_not_fed(disk)
        acknowledged = set(self._sent_at)
        if lost := acknowledged - await self._wait_for_service():
            raise Violation(f"the acknowledged {min(lost)} is lost")
        for _change in range(2):  # It must also serve under other leaders.
            await asyncio.sleep(1.5)
            await self._send(None, "sys/step-down")
            await self._wait_for_service()

    async def _check_is_not_fed(self, disk: _Disk) -> None:
        later = [name for name, sent_at in self._sent_at.items() if sent_at > disk.removed_at]
        if later and (received := await asyncio.to_thread(disk.find, *later)):
            raise Violation(f"the removed disk or copy {disk.home.name} has received {received[0]}")

    async def _wait_for_service(self) -> set[str]:
        """Unseal a majority, wait until the cluster accepts a write, and return the names of all stored ones."""
        began = _now()
        while _now() < began + _RECOVERY_SECONDS:
            for node in self._nodes:
                is_needed = _now() > began + _OUTAGE_SECONDS and not self._sees_unsealed_majority(node)
                if is_needed or node not in self._awaiting_key_holder:
                    await self._unseal(node)
            # An unsealed node may be unable to serve, for example if it has missed a lockdown, so try them all.
            usable = self._usable_nodes()
            for node in self._rng.sample(usable, len(usable)):
                if node.is_unsealed and await self._write(node) and (listing := await self._send(node, "kv", "LIST")):
                    return set(listing["keys"])
            await asyncio.sleep(1)
        for node in self._nodes:
            self._note(f"{node.raft_status}\n{node.log[-2000:]}")
        roles = (f"{n.name} is {'an un' if n.is_unsealed else 'a '}sealed {n.raft_status.role}" for n in self._nodes)
        raise Violation(f"an unsealed majority does not serve: {', '.join(roles)}")

    def _sees_unsealed_majority(self, node: Node) -> bool:
        status = node.raft_status
        unsealed = {each.name for each in self._nodes if each.is_unsealed and each.name in status.connected}
        return 2 * sum(voter.id in unsealed for voter in status.configuration.voters) > len(status.configuration.voters)
