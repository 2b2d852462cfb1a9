"""``seal "peer"``: unsealed members of the cluster send the root key to a member that has restarted.

An unsealed node keeps a private key and a cluster certificate in the file ``peer.json``. After a restart, it uses them
to participate in Raft while it is still sealed, so that the cluster has a leader even when most nodes have just
started. It also uses them to request the root key from the other members over mutual TLS. A removed node is denied.

Anyone who has a copy of the file and can reach the cluster can get the root key, until the certificate expires or the
node is removed.
"""

import asyncio
import logging
from base64 import b64decode, b64encode
from functools import partial
from pathlib import Path
from typing import cast

import orjson
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from ...common.errors import CaveauError, StoreError
from ...common.host.files import write_private
from ...framework.concurrency import tasks
from ...framework.tls.certificates import key_pem, new_key
from ...storage.raft.disk_id import PEER_CREDENTIALS_FILE_NAME
from ...storage.raft.interface import Server
from ..seal.unseal import SealCore
from .certificates import Credentials, get_admission_id, peer_certificate
from .local_node import AuditUnseal, LocalNode
from .port import UNSEAL_ALPN, CallbackProtocol
from .rotation import is_from_leaked_ca

_log = logging.getLogger(__name__)

PEER_CERT_TTL_SECONDS = 30 * 24 * 3600.0
"""Seconds for which a node can be down and still be unsealed by other members."""
_RETRY_INTERVAL_SECONDS = 1.0
_RESPONSE_TIMEOUT_SECONDS = 10.0


def delete_peer_credentials(directory: Path) -> None:
    """Delete ``peer.json``, so that other members can no longer unseal this node."""
    (directory / PEER_CREDENTIALS_FILE_NAME).unlink(missing_ok=True)


class PeerUnsealDenied(StoreError):
    """A request for the root key was denied."""


class PeerUnseal:
    """Requests the root key from other members, and serves their requests for it.

    ``audit_unseal`` writes an audit entry that this node is unsealing the node with this ID and address. It may raise
    CaveauError.
    """

    def __init__(self, cluster: LocalNode, seal: SealCore, audit_unseal: AuditUnseal) -> None:
        self._cluster, self._seal, self._audit_unseal = cluster, seal, audit_unseal
        self._file = cluster.store.settings.path / PEER_CREDENTIALS_FILE_NAME
        self._request_task: asyncio.Task[None] | None = None
        self._response_tasks = tasks.Group()
        self.outdated = False
        """Whether this node's member record has changed since the file was written."""
        cluster.port.protocols[UNSEAL_ALPN] = partial(CallbackProtocol, self._on_request)

    # On the node that has restarted

    async def start(self) -> None:
        """Start requesting the root key in the background until the node is unsealed, if it has valid credentials in
        ``peer.json``.
        """
        if self._request_task is not None:
            return
        try:
            credentials = await asyncio.to_thread(self._load_credentials)
        except FileNotFoundError:
            return
        except (OSError, ValueError, TypeError, KeyError) as error:
            _log.warning("failed to read %s, so peers cannot unseal this node: %s", self._file, error)
            return
        if credentials.not_after <= self._cluster.clock.time():  # the peers decide, since this clock may be wrong
            _log.warning("this node was down for too long to be unsealed by its peers: unseal it with key shares")
        await self._cluster.load_disk_id()
        await self._cluster.set_credentials(credentials)
        await self._cluster.start_networking()
        self._request_task = asyncio.create_task(self._retry_until_unsealed(), name="request the root key from peers")

    async def close(self) -> None:
        await tasks.cancel_and_wait(*self._response_tasks, self._request_task)

    async def _retry_until_unsealed(self) -> None:
        """Request the root key from the other members, with retries, until this node is unsealed."""

        async def attempt() -> None:
            if self._seal.sealed:
                await self._unseal_from_any_member()

        await tasks.retry_until_success(
            attempt,
            "no peer has unsealed this node yet",
            _RETRY_INTERVAL_SECONDS,
            job=self._seal.problems.job("unseal", "peers"),
        )

    async def _unseal_from_any_member(self) -> None:
        """Try each member until one provides a root key that unseals this node. Raises CaveauError with the errors of
        all members.
        """
        reasons = []
        for server in self._cluster.engine.status.configuration.servers:
            if server.id == self._cluster.node:
                continue
            try:
                root_key = await self._request_root_key(server)
                await self._seal.unseal_with_root_key(root_key)  # WrongRootKey: the new keyring has not arrived yet
            except (OSError, CaveauError, ValueError) as error:
                reasons.append(f"{server.id}: {str(error) or type(error).__name__}")
            else:
                _log.info("unsealed by peer %s", server.id)
                return
        raise PeerUnsealDenied("; ".join(reasons) or "the cluster has no other members")

    async def _request_root_key(self, server: Server) -> bytes:
        """Request the root key from one member. Raises OSError, ValueError or PeerUnsealDenied."""
        response = await self._cluster.fetch_json(server, UNSEAL_ALPN, _RESPONSE_TIMEOUT_SECONDS)
        if "root_key" not in response:
            raise PeerUnsealDenied(str(response.get("refused")))
        return b64decode(response["root_key"])

    # On the unsealed node

    async def save_credentials(self) -> None:
        """Issue new credentials and write them to ``peer.json``, for peer unseal after the next restart. Raises
        Sealed.
        """
        key, node = new_key(), self._cluster.node
        self.outdated = False
        admission = (await self._cluster.read_member_record(node)).admission
        certificate, ca_pem = await self._cluster.issue_certificate(
            node, key.public_key(), PEER_CERT_TTL_SECONDS, admission, self._cluster.disk_id
        )
        pem = key_pem(key)
        content = {"key": pem.decode(), "certificate": certificate.decode(), "authority": ca_pem.decode()}
        try:
            await asyncio.to_thread(write_private, self._file, orjson.dumps(content))
        except OSError as error:
            _log.error(
                "%s: %s: peers will not be able to unseal this node after its next restart", self._file, error.strerror
            )

    def _load_credentials(self) -> Credentials:
        """Read the credentials from ``peer.json``. Raises OSError, or ValueError, TypeError or KeyError if the file is
        corrupt.
        """
        stored = orjson.loads(self._file.read_bytes())
        key = serialization.load_pem_private_key(stored["key"].encode(), None)
        return Credentials.from_pem(
            cast(ec.EllipticCurvePrivateKey, key), stored["certificate"].encode(), stored["authority"].encode()
        )

    def _on_request(self, transport: asyncio.Transport) -> None:
        self._response_tasks.spawn(self._respond(transport, peer_certificate(transport)), "open another member")

    async def _respond(self, transport: asyncio.Transport, certificate: bytes) -> None:
        """Send the root key, or the reason for denying it, and close the connection."""
        try:
            root_key = await self._release_root_key(transport, certificate)
            transport.write(orjson.dumps({"root_key": b64encode(root_key).decode()}))
        except CaveauError as error:
            transport.write(orjson.dumps({"refused": str(error)}))
        finally:
            transport.close()

    async def _release_root_key(self, transport: asyncio.Transport, certificate: bytes) -> bytes:
        """Verify that the peer is a current member, write the audit entry, and return the root key. Raises CaveauError
        otherwise.
        """
        if self._seal.sealed:
            raise PeerUnsealDenied("the peer is also sealed")
        await self._cluster.engine.read_index()  # so that this node knows about all removed nodes
        member = self._cluster.find_member(transport)
        if member is None or await self._is_replaced(member.id, transport):
            _log.warning("denied a peer unseal request from a node that is not a member of this cluster")
            raise PeerUnsealDenied("this node is not a member of the cluster")
        # A lockdown stores its root key and its CA together, so the CA that is read afterwards is at least as new.
        root_key = self._seal.barrier.keyring.root_key
        if await is_from_leaked_ca(self._cluster, certificate):
            raise PeerUnsealDenied("this node's certificate is from before a lockdown: unseal it with the new keys")
        await self._audit_unseal(member.id, transport.get_extra_info("peername") or ("", 0))
        _log.warning("unsealed peer %s after its restart", member.id)
        return root_key

    async def _is_replaced(self, node: str, transport: asyncio.Transport) -> bool:
        """Return whether the peer's certificate belongs to a removed node whose ID another node has reused since.

        A ``peer.json`` from release 0.7.0 has no disk ID by which ``find_member`` could tell.
        """
        return (
            get_admission_id(transport.get_extra_info("peercert"))
            != (await self._cluster.read_member_record(node)).admission
        )
