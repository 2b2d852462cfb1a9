"""Waits for changes in a node's list of problems. ``node`` is a ``Core`` or a ``SealCore``."""

from typing import Any

from caveau.tests.support.waiting import eventually


def _matching(node, kind: str, text: str):
    return [item for item in node.problems.current() if item.kind == kind and text in f"{item.subject} {item.cause}"]


async def appears(node, kind: str, text: str = ""):
    """Wait for a problem of this kind with ``text`` in its subject or cause, and return it."""
    return (await eventually(lambda: _matching(node, kind, text), problem=node.problems.current))[0]


async def clears(node, kind: str, text: str = "") -> None:
    await eventually(lambda: not _matching(node, kind, text), problem=node.problems.current)


async def abandoned_leases(server: Any) -> list[str]:
    """Return the IDs of the leases whose credentials an in-process server lists as abandoned."""
    response = await server.call("read", "sys/problems/abandoned-credentials")
    return [entry["lease_id"] for entry in response.data["credentials"]]
