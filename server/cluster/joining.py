"""The joining node's side of the join protocol: finding a cluster and becoming a member."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any

from cryptography.hazmat.primitives import serialization

from ...common.clock import rfc3339
from ...common.errors import CaveauError, InvalidRequest, StoreError
from ...framework.concurrency import tasks
from ...framework.formats.base64text import decode
from ...framework.stored_record import stored_fields
from ...framework.tls.certificates import new_key
from ...storage.encryption.barrier import KEYRING
from ...storage.raft.disk_id import derive_disk_id, save_disk_id
from ...storage.seals import WrongSealKey
from ...storage.seals.shamir import ShamirSeal
from ..seal.root_key import WrongShares
from ..seal.shares import ShareConfig
from ..seal.unseal import PendingJoin, SealCore
from . import proof
from .certificates import MAX_CLOCK_SKEW, Credentials
from .local_node import LocalNode
from .proof import JoinRejected, JoinRequest
from .settings import JoinTarget

if TYPE_CHECKING:
    from .join_client import JoinClient

_log = logging.getLogger(__name__)

_RETRY_INTERVAL_SECONDS = 2.0
_CONTACT_TIMEOUT_SECONDS = 15.0

_Unsealer = Callable[[SealCore], Awaitable[object]]


class Joiner:
    def __init__(self, cluster: LocalNode, seal: SealCore) -> None:
        self._cluster, self._seal = cluster, seal
        self._tasks = tasks.Group()
        self.admitted = False  # the cluster has admitted this node, even if no data has arrived yet
        self._admission_index = 0

    @property
    def is_member(self) -> bool:
        """Whether this node has been admitted to a cluster or already has a Raft configuration."""
        return self.admitted or bool(self._cluster.engine.status.configuration.servers)

    def start_retry_join(self, *targets: JoinTarget, non_voter: bool) -> None:
        """Retry the targets in the background until one admits this node or it is initialized."""
        self._tasks.spawn(self._retry_join(targets, non_voter))

    async def join(self, *targets: JoinTarget, non_voter: bool) -> None:
        """Join a cluster. With a Shamir seal, only prepare to join once the key shares are submitted. Raises
        CaveauError with the reason if it fails.
        """
        if not self.is_member:
            await self._try_targets(targets, partial(self._join, targets, non_voter))

    async def _try_targets(
        self, targets: Sequence[JoinTarget], attempt: Callable[[JoinClient, JoinTarget], Awaitable[None]]
    ) -> None:
        """Call ``attempt`` for each node of the targets until it succeeds.

        Raises WrongShares immediately. If all nodes fail, raises the most informative error: a rejection by the cluster
        takes precedence over errors such as a target that is not in any cluster, which may be this node itself.
        """
        await asyncio.to_thread(import_module, ".join_client", __package__)  # a member needs no HTTP client
        from .join_client import resolve_target

        best_error: CaveauError | None = None
        for target in targets:
            try:
                clients = await resolve_target(target)
            except StoreError as error:
                best_error = best_error or error
                continue
            for client in clients:
                try:
                    await attempt(client, target)
                    return
                except WrongShares:
                    raise
                except CaveauError as error:
                    if best_error is None or best_error.status != JoinRejected.status:
                        best_error = error
        raise best_error or StoreError("no cluster address is known")

    async def close(self) -> None:
        await tasks.cancel_and_wait(*self._tasks)

    async def _request_admission(self, client: JoinClient, secret: bytes, non_voter: bool, token: str = "") -> None:
        """Send the join request that proves knowledge of ``secret``, verify the cluster's proof, and start using the
        issued certificate.
        """
        cluster = self._cluster
        key = new_key()
        form = serialization.PublicFormat.SubjectPublicKeyInfo
        public = proof.encode(key.public_key().public_bytes(serialization.Encoding.DER, form))
        unproven = JoinRequest(cluster.node, cluster.address, non_voter, public, "", token, keeps_disk_id=True)
        body = stored_fields(unproven) | {"answer": proof.prove(secret, "node", *unproven.claims)}
        response = await client.call("bootstrap/answer", body)
        certificate, ca_pem = str(response.get("certificate")), str(response.get("authority"))
        proof.verify(str(response.get("proof")), secret, "cluster", cluster.node, certificate, ca_pem)
        credentials = Credentials.from_pem(key, certificate.encode(), ca_pem.encode())
        issued, now = credentials.not_before + MAX_CLOCK_SKEW.total_seconds(), cluster.clock.time()
        if abs(issued - now) > MAX_CLOCK_SKEW.total_seconds():
            _log.warning(
                "clock skew detected: the time is %s on this node and %s in the cluster; the nodes will disagree "
                "about when tokens expire until the clocks are corrected",
                rfc3339(int(now)),
                rfc3339(issued),
            )
        term, index = response.get("term"), response.get("index")
        if not (isinstance(term, int) and isinstance(index, int)):
            raise JoinRejected(f"{client.url}: the cluster runs a release that is too old for this node: upgrade it")
        proof.verify(str(response.get("term_proof")), secret, "cluster", cluster.node, term, index)
        cluster.engine.on_admitted(term, index)
        disk_id, directory = derive_disk_id(public), cluster.store.settings.path
        try:
            await asyncio.to_thread(save_disk_id, directory, disk_id)
        except OSError as error:
            raise StoreError(f"{directory}: {error.strerror}") from None
        cluster.disk_id = disk_id
        await cluster.set_credentials(credentials)
        await cluster.start_networking()
        self.admitted, self._admission_index = True, index
        _log.info("node %s joined the cluster at %s and is waiting for its data", cluster.node, client.url)
        self._tasks.spawn(self._report_missing_contact())

    async def _report_missing_contact(self) -> None:
        """Report a problem while no member has connected. A new node knows no addresses, so it can only wait."""
        cluster, job = self._cluster, self._seal.problems.job("cluster", "address")
        await asyncio.sleep(_CONTACT_TIMEOUT_SECONDS)
        while not (cluster.engine.status.connected or cluster.engine.status.configuration.servers):
            job.fail(
                f"this node has joined a cluster, but no member has reached it at {cluster.address}: check its "
                "cluster_addr, the listener's cluster_address and the firewall"
            )
            await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
        job.clear()

    def unseal_when_replicated(self, unsealer: _Unsealer) -> None:
        """Start a background task that calls ``unsealer`` to unseal the server once the cluster's data has been
        replicated.
        """
        self._tasks.spawn(self._wait_and_unseal(unsealer))

    async def _wait_and_unseal(self, unsealer: _Unsealer) -> None:
        """Wait until the current keyring has been replicated, then call ``unsealer``, with retries."""

        async def unseal() -> None:
            await self._wait_for_keyring()
            try:
                await unsealer(self._seal)
            except InvalidRequest as error:
                _log.error("the server has joined a cluster but remains sealed: %s", error)

        # Retry, because some data may not have arrived yet or the seal may be unreachable.
        await tasks.retry_until_success(
            unseal,
            "the server has joined a cluster, but could not be unsealed yet",
            _RETRY_INTERVAL_SECONDS,
            job=self._seal.problems.job("unseal"),
        )

    async def _wait_for_keyring(self) -> None:
        # The log can start with keys that a rekey or a seal migration has replaced.
        await self._cluster.engine.wait_until_applied(self._admission_index)
        state_changed = self._cluster.state_changed
        state_changed.clear()
        while await self._cluster.store.get(KEYRING) is None:
            await state_changed.wait()
            state_changed.clear()
        self._seal.pending_join = None
        self._seal.accepts_shares.set()

    async def _fetch_challenge(self, client: JoinClient) -> tuple[bytes, Mapping[str, Any]]:
        """Request a challenge, and return its ciphertext and the cluster's seal configuration."""
        response = await client.call("bootstrap/challenge", {"server_id": self._cluster.node})
        return decode(str(response.get("challenge")), "the challenge is not base64"), response.get("seal_config") or {}

    async def _join(
        self, targets: Sequence[JoinTarget], non_voter: bool, client: JoinClient, target: JoinTarget
    ) -> None:
        """Join through one node with the join token or the auto-unseal key. With a Shamir seal, set up the collection
        of key shares instead.
        """
        seal = self._seal
        if target.join_token:
            name, secret = proof.parse_token(target.join_token)
            await self._request_admission(client, secret, non_voter, name)
            seal.accepts_shares.clear()
            self.unseal_when_replicated(lambda seal: seal.auto_unseal())
            return
        challenge, config = await self._fetch_challenge(client)
        if (config.get("type") == ShamirSeal.type) != seal.uses_shamir:
            raise InvalidRequest(
                f"seal type mismatch: the cluster uses {config.get('type')}, but this node uses {seal.mechanism.type}"
            )
        if seal.uses_shamir:
            if not ShamirSeal.has_wrapped(challenge):
                raise InvalidRequest(
                    f"{client.url} is not a Caveau server, or runs a newer version. If it is Vault or "
                    "OpenBao, remove it from retry_join and migrate its data as described in "
                    "docs/moving.md"
                )
            shares = ShareConfig(int(config["secret_shares"]), int(config["secret_threshold"]))
            seal.pending_join = PendingJoin(shares, partial(self._join_with_unseal_key, targets, non_voter))
            return
        await self._request_admission(client, await seal.mechanism.unwrap(challenge), non_voter)
        self.unseal_when_replicated(lambda seal: seal.auto_unseal())

    async def _join_with_unseal_key(self, targets: Sequence[JoinTarget], non_voter: bool, secret: bytes) -> None:
        """Join the cluster with ``secret``, the key combined from the shares, and unseal once the cluster's data has
        arrived.

        Raises WrongShares, or CaveauError with the reason why joining failed. The shares can then be submitted again.
        """

        async def answer_challenge(client: JoinClient, target: JoinTarget) -> None:
            # Get a new challenge, because each is valid only once, for a few minutes, and only on the leader that
            # issued it.
            challenge, _ = await self._fetch_challenge(client)
            try:
                plaintext = await ShamirSeal(secret).unwrap(challenge)
            except (WrongSealKey, InvalidRequest) as error:
                raise WrongShares(f"unable to retrieve stored keys: {error}") from None
            await self._request_admission(client, plaintext, non_voter)

        if not self.admitted:
            await self._try_targets(targets, answer_challenge)
            self.unseal_when_replicated(lambda seal: seal.unseal_with_shares(secret))

    async def _retry_join(self, targets: tuple[JoinTarget, ...], non_voter: bool) -> None:
        """Retry joining until this node is a member or is waiting for key shares."""

        async def join() -> None:
            if self._seal.pending_join is None:
                await self.join(*targets, non_voter=non_voter)

        await tasks.retry_until_success(
            join,
            "this node has not joined a cluster yet",
            _RETRY_INTERVAL_SECONDS,
            job=self._seal.problems.job("cluster", "join"),
        )
        if self._seal.pending_join is not None:
            _log.info("this node has found a cluster and will join it once unsealed")
