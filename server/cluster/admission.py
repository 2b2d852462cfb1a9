"""Admits new nodes to the cluster, on the leader. A node must prove that it has the seal's key or a join token.

A challenge can be answered once, within ten minutes and until the keys are replaced. A join token can be used once,
within its TTL. The new member gets a certificate for a key that it generated itself.
"""

import asyncio
import hashlib
import logging
import os
import re
import secrets
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import orjson
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from ...common.errors import InvalidRequest
from ...framework.formats.base64text import decode
from ...framework.storage import View
from ...storage.raft.disk_id import derive_disk_id
from ...storage.raft.interface import Server
from ...storage.seals.shamir import ShamirSeal
from ..access.tokens.join_tokens import JOIN_TOKEN_PREFIX, store_join_token
from ..config import split_address
from ..seal.root_key import SHAMIR_KEY
from . import proof
from .local_node import LocalNode, MemberRecord
from .proof import JoinRequest
from .settings import NODE_ID_PATTERN

if TYPE_CHECKING:
    from ..seal.unseal import SealCore

_log = logging.getLogger(__name__)

NODE_PREFIX = "core/raft/node/"
"""The storage prefix of the member records. The rest of the key is the node ID."""
_CHALLENGE_TTL_SECONDS = 600.0
_MAX_CHALLENGES = 1000
_MIN_SILENCE_SECONDS = 3.0  # several heartbeats, even with the largest performance_multiplier


class Admission:
    def __init__(self, cluster: LocalNode, seal: SealCore) -> None:
        self._cluster, self._seal = cluster, seal
        # by node: expiry, secret and ``_root_key_hash``, oldest first
        self._challenges: dict[str, tuple[float, bytes, bytes]] = {}
        self._admit_lock = asyncio.Lock()  # otherwise concurrent requests could use one join token or one node ID

    async def create_challenge(self, node: str) -> dict[str, Any]:
        """Create an encrypted challenge for a joining node, along with the seal configuration that it needs to collect
        key shares.
        """
        self._cluster.require_leader()
        if not NODE_ID_PATTERN.fullmatch(node):
            raise InvalidRequest("server_id must be provided: up to 64 letters, digits, dots, dashes and underscores")
        secret, root_key_hash = os.urandom(proof.SECRET_BYTES), self._root_key_hash
        wrapped = await (await self._challenge_seal()).wrap(secret)
        self._challenges.pop(node, None)
        self._challenges[node] = self._cluster.clock.monotonic() + _CHALLENGE_TTL_SECONDS, secret, root_key_hash
        if len(self._challenges) > _MAX_CHALLENGES:
            # Anyone can request challenges, so rejecting new ones would let anyone keep real nodes from joining.
            del self._challenges[next(iter(self._challenges))]
        config = await self._seal.required_config()
        return {
            "challenge": proof.encode(wrapped),
            "seal_config": {
                "type": self._seal.mechanism.type,
                "secret_shares": config.shares,
                "secret_threshold": config.threshold,
                "pgp_keys": None,
                "nonce": "",
                "backup": False,
                "name": "",
                "stored_shares": 1,  # the root key
            },
        }

    @property
    def _root_key_hash(self) -> bytes:
        """Changes with each rekey, lockdown and new seal key."""
        return hashlib.sha256(self._cluster.root_key).digest()

    async def admit(self, request: JoinRequest) -> dict[str, Any]:
        """Verify a join request, add the node as a non-voter, and issue its certificate. Raises InvalidRequest."""
        async with self._admit_lock:
            return await self._admit(request)

    async def _admit(self, request: JoinRequest) -> dict[str, Any]:
        """Verify a joining node's proof, add it as a non-voter, and return its certificate, the CA and a counter-proof.

        Must run on the leader. Raises InvalidRequest if the proof is wrong, the node's release is too old, a member
        that it may not replace has the ID, or another node has the address.
        """
        self._cluster.require_leader()
        cluster, root_key_hash = self._cluster, self._root_key_hash
        secret, changes = await self._consume_secret(request)
        proof.verify(request.answer, secret, "node", *request.claims)
        key = _parse_public_key(request.public_key)
        address = _validate_address(request.cluster_addr)
        if not request.keeps_disk_id:  # it would later be taken for a replaced disk
            raise InvalidRequest(
                f"node {request.server_id} runs a release that is too old for this cluster: upgrade it"
            )
        members = cluster.engine.status.configuration
        existing = members.find(request.server_id)
        if existing is not None:
            self._check_replaceable(existing, request)
        for other in members.servers:
            if other.address == address and other.id != request.server_id:
                raise InvalidRequest(
                    f"{address} is the address of node {other.id}: if this node replaces it, first run:"
                    f" operator raft remove-peer {other.id}"
                )
        if existing is not None:
            # The node has forgotten its votes and the entries that it has acknowledged. It gets no certificate, and so
            # cannot send any Raft message, until the other voters have committed its removal.
            await cluster.engine.remove(existing.id)
            _log.warning("node %s has lost its data: it was removed, and joins again as a non-voter", existing.id)
        changes[NODE_PREFIX + request.server_id] = MemberRecord(request.non_voter, secrets.token_hex(16)).dump()
        await cluster.write(changes)
        await cluster.record_own_disk_id()
        disk_id = derive_disk_id(request.public_key)
        await cluster.engine.add(Server(request.server_id, address, voter=False, disk_id=disk_id))
        certificate, authority = await cluster.issue_certificate(request.server_id, key, disk_id=disk_id)
        if root_key_hash != self._root_key_hash:
            await cluster.remove(request.server_id)
            raise InvalidRequest("the cluster's keys were replaced while this node was joining: join again")
        pems = certificate.decode(), authority.decode()
        cluster.require_leader()  # so that the last applied entry is from the current term
        term, index = cluster.engine.status.term, cluster.engine.last_applied
        return {
            "certificate": pems[0],
            "authority": pems[1],
            "proof": proof.prove(secret, "cluster", request.server_id, *pems),
            "index": index,
            "term": term,
            "term_proof": proof.prove(secret, "cluster", request.server_id, term, index),
        }

    def _check_replaceable(self, member: Server, request: JoinRequest) -> None:
        """Raise InvalidRequest unless the joining node may take the place of the member that has its ID."""
        is_running = member.id == self._cluster.node or any(
            peer.id == member.id and peer.connected and peer.seconds_since_contact < _MIN_SILENCE_SECONDS
            for peer in self._cluster.engine.status.peers
        )
        if is_running and (member.voter or request.token):
            reason = "which is running"
        elif member.voter and request.token:
            reason = "which is a voter, with a join token"
        elif member.voter and member.address != request.cluster_addr:
            reason = "which has another address"
        else:
            return
        raise InvalidRequest(
            f"the cluster already has a node with the node_id {member.id}: use a different node_id or, to replace "
            f"that node, {reason}, first run: operator raft remove-peer"
        )

    async def _consume_secret(self, request: JoinRequest) -> tuple[bytes, dict[str, bytes | None]]:
        """Return the secret that the node must know (challenge or join token), and the storage changes that consume it.

        Raises InvalidRequest if it is unknown or has expired.
        """
        now = self._cluster.clock.time()
        if not request.token:
            expires_at, secret, root_key_hash = self._challenges.pop(request.server_id, (0.0, b"", b""))
            if expires_at <= self._cluster.clock.monotonic() or root_key_hash != self._root_key_hash:
                raise InvalidRequest(f"no expected answer for the server id provided: {request.server_id[:64]}")
            return secret, {}
        key = JOIN_TOKEN_PREFIX + request.token
        raw = await self._cluster.read(key) if re.fullmatch("[0-9a-f]{18}", request.token) else None
        stored: Mapping[str, Any] = {"ends": 0.0} if raw is None else orjson.loads(raw)
        if stored["ends"] <= now:
            raise InvalidRequest("the join token is invalid, already used or expired: create a new one")
        return decode(stored["secret"]), {key: None}

    async def _challenge_seal(self) -> Any:
        """Return the seal that encrypts challenges. A joining node must have its key."""
        if not self._seal.uses_shamir:
            return self._seal.mechanism
        key = await self._cluster.read(SHAMIR_KEY)
        assert key is not None
        return ShamirSeal(key)


async def create_join_token(view: View, expires_at: float, entity_ids: Iterable[str] = ()) -> str:
    """Store and return a single-use join token, which is revoked with the credentials of each of the entities."""
    name, secret = os.urandom(proof.TOKEN_ID_BYTES), os.urandom(proof.SECRET_BYTES)
    entry = orjson.dumps({"secret": proof.encode(secret), "ends": expires_at})
    await store_join_token(view, name.hex(), entry, entity_ids)
    return proof.format_token(name, secret)


def _parse_public_key(text: str) -> ec.EllipticCurvePublicKey:
    """Parse a base64 DER public key. Raises InvalidRequest unless it is a P-256 key."""
    try:
        key = serialization.load_der_public_key(decode(text, "public_key is not base64"))
    except ValueError:
        raise InvalidRequest("public_key is not a valid public key") from None
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise InvalidRequest("public_key must be a P-256 key")
    return key


def _validate_address(text: str) -> str:
    """Return ``text`` if it is a cluster address with a host. Raises InvalidRequest otherwise."""
    try:
        host, _ = split_address(text)
    except ValueError as error:
        raise InvalidRequest(f"cluster_addr: {error}") from None
    if not host:
        raise InvalidRequest("cluster_addr must be an address at which other nodes can reach this node")
    return text
