"""Recovery from a permanent loss of quorum with ``peers.json``, in which an operator lists the new members.

The file has Vault's format: a list of objects with ``id``, ``address`` (``host:port``) and ``non_voter``. When a node
starts and finds the file in its directory, it applies the file and removes it. ``operator raft recover`` does the same,
but first checks which node has the newest log.
"""

import logging
from pathlib import Path

import orjson

from ...common.errors import InvalidRequest, StoreError
from ...common.host.paths import exists
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from ...storage.raft.interface import Server
from ...storage.raft.repair import force
from ..config import split_address
from .settings import NODE_ID_PATTERN

_log = logging.getLogger(__name__)

_MAX_FILE_BYTES = 1 << 20


def apply_peers_file(directory: Path, node: str) -> None:
    """Replace the Raft configuration with the members in ``peers.json``, if that exists in ``directory``, and delete
    the file.

    ``node`` is the ID of the node that owns the directory. Raises StoreError, and changes nothing, if the file is
    invalid.
    """
    file = next((path for path in (directory / "raft" / "peers.json", directory / "peers.json") if exists(path)), None)
    if file is None:
        return
    try:
        servers = _parse_peers(file.read_bytes()[: _MAX_FILE_BYTES + 1])
    except (ValueError, TypeError, InvalidRequest, OSError) as error:
        raise StoreError(f"{file}: {error}") from None
    if node not in {server.id for server in servers}:
        raise StoreError(f"{file}: this node, {node}, is not listed as a member")
    result = force(directory, servers)
    file.unlink()
    names = ", ".join(server.id for server in servers)
    _log.warning("%s: the cluster members are now %s, starting at log entry %d", file, names, result.applied)


def _parse_peers(raw: bytes) -> list[Server]:
    """Parse and validate the contents of ``peers.json``. Raises ValueError, TypeError or InvalidRequest."""
    if len(raw) > _MAX_FILE_BYTES:
        raise ValueError("the file is too large")
    try:
        peers = orjson.loads(decode_file_text(raw))
    except UnicodeDecodeError:
        raise ValueError(f"the file {NOT_TEXT_MESSAGE}") from None
    if not isinstance(peers, list) or not all(isinstance(peer, dict) for peer in peers):
        raise TypeError("expected a list of objects")
    servers = []
    for peer in peers:
        id_, address, non_voter = peer.get("id"), peer.get("address"), peer.get("non_voter", False)
        if not isinstance(id_, str) or not NODE_ID_PATTERN.fullmatch(id_):
            raise ValueError("every member must have an id that is a valid node_id")
        if not isinstance(address, str) or not isinstance(non_voter, bool):
            raise TypeError("every member must have an address (host:port), and non_voter must be true or false")
        split_address(address)
        servers.append(Server(id_, address, not non_voter))
    if len({server.id for server in servers}) < len(servers):
        raise ValueError("two members have the same id")
    return servers
