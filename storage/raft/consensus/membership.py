"""Single-server membership changes (dissertation §4.1), as pure functions from one configuration to the next.

Only one node changes at a time, so every quorum before the change overlaps every quorum after it. A new node starts as
a learner, so that commits do not wait for it while it catches up (§4.2.1).
"""

from collections.abc import Callable
from dataclasses import replace

from ..interface import Configuration, MembershipRefused, Server

ConfigurationChange = Callable[[Configuration], tuple[Server, ...]]
"""Computes the new members from the current configuration. Raises MembershipRefused."""


def add_learner(server: Server) -> ConfigurationChange:
    """Return the change that adds ``server`` as a learner, or updates its address if it is already a member."""
    if not server.id or not server.address:
        raise MembershipRefused("a node needs an id and an address")

    def change(configuration: Configuration) -> tuple[Server, ...]:
        for other in configuration.servers:
            if other.id != server.id and other.address == server.address:
                raise MembershipRefused(f"{server.address} is the address of node {other.id}")
        existing = configuration.find(server.id)
        if existing is None:
            return (*configuration.servers, replace(server, voter=False))
        return _replace_server(configuration, replace(existing, address=server.address))

    return change


def change_address(node_id: str, address: str) -> ConfigurationChange:
    """Return the change that moves a member. Another may still be listed at ``address``, if the two have swapped."""

    def change(configuration: Configuration) -> tuple[Server, ...]:
        return _replace_server(configuration, replace(_require_member(configuration, node_id), address=address))

    return change


def record_disk_id(member: Server, disk_id: str) -> ConfigurationChange:
    """Return the change that binds ``member`` to a disk. It does nothing if the member has changed in the meantime."""
    bound = replace(member, disk_id=disk_id)
    return lambda configuration: tuple(bound if server == member else server for server in configuration.servers)


def promote(node_id: str, is_caught_up: Callable[[str], bool]) -> ConfigurationChange:
    """Return the change that makes a learner a voter, provided that it has caught up by then."""

    def change(configuration: Configuration) -> tuple[Server, ...]:
        server = _require_member(configuration, node_id)
        if server.voter:
            raise MembershipRefused(f"node {node_id} is already a voter")
        if not is_caught_up(node_id):
            raise MembershipRefused(
                f"node {node_id} has not caught up with the log yet: try again later, and check that it is unsealed "
                f"and that the leader can reach it at {server.address}"
            )
        return _replace_server(configuration, replace(server, voter=True))

    return change


def demote(node_id: str, leader_id: str) -> ConfigurationChange:
    """Return the change that makes a voter other than the leader a learner."""

    def change(configuration: Configuration) -> tuple[Server, ...]:
        server = _require_member(configuration, node_id)
        if not server.voter:
            raise MembershipRefused(f"node {node_id} is not a voter")
        _reject_leader(configuration, node_id, leader_id)
        return _replace_server(configuration, replace(server, voter=False))

    return change


def remove(node_id: str, leader_id: str) -> ConfigurationChange:
    """Return the change that removes a node other than the leader. It is idempotent, because the request may arrive
    twice, the second time through the previous leader."""

    def change(configuration: Configuration) -> tuple[Server, ...]:
        _reject_leader(configuration, node_id, leader_id)
        return tuple(server for server in configuration.servers if server.id != node_id)

    return change


def _require_member(configuration: Configuration, node_id: str) -> Server:
    """Return the member with this ID. Raises MembershipRefused if there is none."""
    server = configuration.find(node_id)
    if server is None:
        raise MembershipRefused(f"node {node_id} is not a member of the cluster")
    return server


def _reject_leader(configuration: Configuration, node_id: str, leader_id: str) -> None:
    """Raise MembershipRefused if the node to remove or demote is the leader."""
    if node_id == leader_id and len(configuration.voters) == 1:
        raise MembershipRefused(f"node {node_id} is the only voter of the cluster")
    if node_id == leader_id:
        raise MembershipRefused(f"node {node_id} is the leader: transfer leadership to another node first")


def _replace_server(configuration: Configuration, changed: Server) -> tuple[Server, ...]:
    """Return the members, with ``changed`` in place of the one that has its ID."""
    return tuple(changed if server.id == changed.id else server for server in configuration.servers)
