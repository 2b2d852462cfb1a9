"""How a new node finds a cluster and becomes a member of it."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from http.client import RemoteDisconnected
from typing import Any

import orjson
from cryptography.hazmat.primitives import serialization

from ...framework import tasks
from ...framework.base64text import decode
from ...framework.certificates import new_key
from ...framework.clock import rfc3339
from ...framework.errors import CaveauError, InvalidRequest, StoreError
from ...framework.http_client import TransportError
from ...framework.jsontext import object_in
from ...framework.stdlib_http_client import StdlibHttpClient
from ...framework.stored_record import stored_fields
from ...framework.trust import client_context, present
from ...storage.barrier import KEYRING
from ...storage.seals import WrongSealKey
from ...storage.seals.shamir import ShamirSeal
from ..config import join_address
from ..seal.root_key import WrongShares
from ..seal.shares import ShareConfig
from ..seal.unseal import Invitation, SealCore
from . import proof
from .certificates import SKEW, Credentials
from .local_node import LocalNode
from .proof import Answer
from .settings import JoinTarget

_log = logging.getLogger(__name__)

_AGAIN = 2.0  # seconds between attempts
_MAX_RESPONSE_BYTES = 64 << 10
_REQUEST_SECONDS = 15.0

_Opening = Callable[[SealCore], Awaitable[object]]


class Refused(StoreError):
    status = 400  # the cluster does not admit this node; the message says what to do


class Joining:
    """The attempts of this node to join a cluster."""

    def __init__(self, cluster: LocalNode, seal: SealCore) -> None:
        self._cluster, self._seal = cluster, seal
        self._tasks = tasks.Group()
        self.admitted = False  # the cluster has admitted this node, even if no data has arrived yet

    @property
    def member(self) -> bool:
        return self.admitted or bool(self._cluster.engine.status.configuration.servers)

    def begin(self, *targets: JoinTarget, non_voter: bool) -> None:
        """Try the targets in turn in the background, until one admits this node or it is initialized."""
        self._tasks.begin(self._keep_trying(targets, non_voter))

    async def join(self, *targets: JoinTarget, non_voter: bool) -> None:
        """Join a cluster, or prepare to join when key shares are given. Raises CaveauError that says why it failed."""
        if not self.member:
            await self._attempt(targets, partial(self._join, targets, non_voter))

    async def _attempt(
        self, targets: Sequence[JoinTarget], what: Callable[[Leader, JoinTarget], Awaitable[None]]
    ) -> None:
        """Call ``what`` for each node until it succeeds. Raises WrongShares at once, or the CaveauError that says most:
        why the cluster refuses this node, and not that another one, or this one itself, is in no cluster."""
        problem: CaveauError | None = None
        for target in targets:
            try:
                places = await _leaders(target)
            except StoreError as error:
                problem = problem or error
                continue
            for where in places:
                try:
                    await what(where, target)
                    return
                except WrongShares:
                    raise
                except CaveauError as error:
                    if problem is None or problem.status != Refused.status:
                        problem = error
        raise problem or StoreError("no address of the cluster is known")

    async def close(self) -> None:
        await tasks.end(*self._tasks)

    async def _answer(self, where: Leader, secret: bytes, non_voter: bool, token: str = "") -> None:
        """Prove that this node knows ``secret``, and use the certificate that the cluster then issues."""
        cluster = self._cluster
        key = new_key()
        form = serialization.PublicFormat.SubjectPublicKeyInfo
        public = proof.encode(key.public_key().public_bytes(serialization.Encoding.DER, form))
        unproven = Answer(cluster.node, cluster.address, non_voter, public, "", token)
        body = stored_fields(unproven) | {"answer": proof.prove(secret, "node", *unproven.claims)}
        told = await where.call("bootstrap/answer", body)
        certificate, authority = str(told.get("certificate")), str(told.get("authority"))
        proof.check(str(told.get("proof")), secret, "cluster", cluster.node, certificate, authority)
        credentials = Credentials.of(key, certificate.encode(), authority.encode())
        issued, now = credentials.begins + SKEW.total_seconds(), cluster.clock.time()
        if abs(issued - now) > SKEW.total_seconds():
            _log.error(
                "it is %s on this node, and %s in the cluster: nodes reject each other's certificates until both are"
                " right",
                rfc3339(int(now)),
                rfc3339(issued),
            )
        await cluster.use(credentials)
        await cluster.open()
        self.admitted = True
        _log.info("node %s is a member of the cluster at %s; its state is on its way", cluster.node, where.url)

    def then(self, opening: _Opening) -> None:
        """Call ``opening``, which unseals the server, when the cluster's data has arrived."""
        self._tasks.begin(self._open(opening))

    async def _open(self, opening: _Opening) -> None:
        moved = self._cluster.moved
        moved.clear()
        while await self._cluster.store.get(KEYRING) is None:
            await moved.wait()
            moved.clear()
        self._seal.invitation = None

        async def unseal() -> None:
            try:
                await opening(self._seal)
            except InvalidRequest as error:
                _log.error("the server has joined a cluster and stays sealed: %s", error)

        # Some data may not have arrived yet, or the seal cannot be reached
        await tasks.until_done(unseal, "the server has joined a cluster, but could not be unsealed yet", _AGAIN)

    async def _challenge(self, where: Leader) -> tuple[bytes, Mapping[str, Any]]:
        told = await where.call("bootstrap/challenge", {"server_id": self._cluster.node})
        return decode(str(told.get("challenge")), "the challenge is not base64"), told.get("seal_config") or {}

    async def _join(self, targets: Sequence[JoinTarget], non_voter: bool, where: Leader, target: JoinTarget) -> None:
        seal = self._seal
        if target.join_token:
            name, secret = proof.read_token(target.join_token)
            await self._answer(where, secret, non_voter, name)
            self.then(lambda seal: seal.auto_unseal())
            return
        challenge, config = await self._challenge(where)
        if (config.get("type") == ShamirSeal.type) != seal.by_shares:
            raise InvalidRequest(f"the cluster's seal is {config.get('type')}, and this node's {seal.mechanism.type}")
        if seal.by_shares:
            if not ShamirSeal.has_wrapped(challenge):
                raise InvalidRequest(
                    f"{where.url} is not Caveau, or a newer one. If it is Vault or OpenBao, remove it from retry_join, "
                    "and take over its data as docs/moving.md shows"
                )
            shares = ShareConfig(int(config["secret_shares"]), int(config["secret_threshold"]))
            seal.invitation = Invitation(shares, partial(self._accept, targets, non_voter))
            return
        await self._answer(where, await seal.mechanism.unwrap(challenge), non_voter)
        self.then(lambda seal: seal.auto_unseal())

    async def _accept(self, targets: Sequence[JoinTarget], non_voter: bool, secret: bytes) -> None:
        """Join the cluster with ``secret``, the key from the shares. The server is unsealed when the cluster's data has
        arrived. Raises WrongShares, or CaveauError that says why joining failed; the shares can be given again."""

        async def show(where: Leader, target: JoinTarget) -> None:
            # Get a new challenge: each is valid only once, for some minutes, and with the leader that issued it.
            challenge, _ = await self._challenge(where)
            try:
                opened = await ShamirSeal(secret).unwrap(challenge)
            except (WrongSealKey, InvalidRequest) as error:
                raise WrongShares(f"unable to retrieve stored keys: {error}") from None
            await self._answer(where, opened, non_voter)

        if not self.admitted:
            await self._attempt(targets, show)
            self.then(lambda seal: seal.open_with(secret))

    async def _keep_trying(self, targets: tuple[JoinTarget, ...], non_voter: bool) -> None:
        async def join() -> None:
            if self._seal.invitation is None:
                await self.join(*targets, non_voter=non_voter)

        await tasks.until_done(join, "this node is not in a cluster yet", _AGAIN)
        if self._seal.invitation is not None:
            _log.info("this node has found a cluster, and joins it when it is unsealed")


class Leader:
    """The API of a node that may be the leader. ``name`` is that in its certificate, if the URL has another."""

    def __init__(self, url: str, target: JoinTarget, name: str = "") -> None:
        self.url = url.rstrip("/")
        self._target = target
        self._name = target.leader_tls_servername or name

    async def call(self, path: str, body: Mapping[str, Any]) -> Mapping[str, Any]:
        """Send a request and return the data of the answer. Raises StoreError that names the node."""
        try:
            async with asyncio.timeout(_REQUEST_SECONDS):
                tls = await asyncio.to_thread(_context, self._target) if self.url.startswith("https:") else None
                client = StdlibHttpClient(tls or "", server_name=self._name, proxies=False, short_wildcards=True)
                response = await client.request(
                    "POST", f"{self.url}/v1/sys/storage/raft/{path}", headers={"Content-Type": "application/json"},
                    body=orjson.dumps(body), timeout=_REQUEST_SECONDS, max_body_bytes=_MAX_RESPONSE_BYTES, retries=None,
                )  # fmt: skip
        except TransportError as error:
            raise StoreError(f"{self.url}: {_reason(error.cause or error)}") from None
        except (OSError, ValueError) as error:
            raise StoreError(f"{self.url}: {_reason(error)}") from None
        answer = object_in(response.body) or {}
        if response.status != 200:
            reasons = answer.get("errors") or [f"status {response.status}"]
            kind = Refused if response.status == Refused.status else StoreError
            raise kind(f"{self.url}: {'; '.join(map(str, reasons))}")
        data = answer.get("data")
        return data if isinstance(data, dict) else {}


def _reason(error: Exception) -> str:
    """Why there is no answer, and what may be wrong with the address."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not accepted ({error.verify_message}): is leader_ca_cert its CA?"
    if isinstance(error, ssl.SSLError):
        return f"no TLS connection ({error.reason or error}): if it speaks plain HTTP, write http://"
    if isinstance(error, TimeoutError) and not error.errno:
        return "it took too long"
    if isinstance(error, RemoteDisconnected):
        return "no HTTP answer: give the address of its API, not that for other nodes"
    return getattr(error, "strerror", None) or str(error)


def _context(target: JoinTarget) -> ssl.SSLContext:
    context = client_context(target.leader_ca_cert)
    if target.leader_client_cert:
        present(context, f"{target.leader_client_cert}\n{target.leader_client_key}\n".encode())
    return context


async def _leaders(target: JoinTarget) -> list[Leader]:
    """Return the nodes to ask: the one with the given address, or one for each address of a DNS name."""
    if target.leader_api_addr:
        return [Leader(target.leader_api_addr, target)]
    loop = asyncio.get_running_loop()
    try:
        found = await loop.getaddrinfo(target.auto_join, target.auto_join_port, type=socket.SOCK_STREAM)
    except OSError as error:
        raise StoreError(f"auto_join: {target.auto_join}: {error.strerror}") from None
    hosts = dict.fromkeys(str(address[0]) for *_, address in found)
    return [
        Leader(f"{target.auto_join_scheme}://{join_address(host, target.auto_join_port)}", target, target.auto_join)
        for host in hosts
    ]
