"""Determines whether a damaged Raft node has peers, and under which ID and address it continues alone."""

import uuid
from itertools import islice

from ....common.records import record_class
from ....storage.damage.salvage import Salvage
from ....storage.location import Location
from ....storage.raft.interface import Server
from ...cluster.admission import NODE_PREFIX
from ...cluster.settings import NODE_ID_FILE_NAME, NODE_ID_PATTERN

_DEFAULT_ADDRESS = "127.0.0.1:8201"


@record_class(frozen=True, slots=True)
class ConfiguredNode:
    """The ``node_id`` and the cluster address in the configuration. Each may be empty."""

    id: str = ""
    address: str = ""


def stored_node_id(location: Location) -> str:
    """Return the ID in the node's directory, or an empty string if it is missing, unreadable or invalid."""
    try:
        node_id = location.side_file(NODE_ID_FILE_NAME).read_text(errors="replace").strip()
    except PermissionError:
        raise
    except OSError:
        return ""
    return node_id if NODE_ID_PATTERN.fullmatch(node_id) else ""


def has_peers(location: Location, salvage: Salvage, configured: ConfiguredNode) -> bool:
    """Return whether another node has a copy of the data and can vote."""
    if salvage.configuration is None:
        return sum(key.startswith(NODE_PREFIX) for key, _ in islice(salvage.entries(NODE_PREFIX), 2)) > 1
    servers, own_id = salvage.configuration.servers, configured.id or stored_node_id(location)
    if len(servers) == 1:  # a node that is still joining knows only the leader, and has never voted
        return bool(own_id) and servers[0].id != own_id and not salvage.voted_for
    return any(server.voter and server.id != own_id for server in servers)


def own_server(location: Location, salvage: Salvage, configured: ConfiguredNode) -> Server:
    """Return this node as the only voter.

    Unless the ID is configured, it is stored in three places, any of which may be damaged. Only the vote in the log has
    a checksum, and a node without peers always votes for itself.
    """
    servers = salvage.configuration.servers if salvage.configuration else ()
    stored_id = stored_node_id(location)
    candidates = (
        (stored_id,) if len(servers) > 1 else (salvage.voted_for, stored_id, *(server.id for server in servers))
    )
    node_id = configured.id or next(filter(NODE_ID_PATTERN.fullmatch, candidates), str(uuid.uuid4()))
    addresses = (server.address for server in servers if server.id == node_id or len(servers) == 1)
    return Server(node_id, next(addresses, configured.address or _DEFAULT_ADDRESS))
