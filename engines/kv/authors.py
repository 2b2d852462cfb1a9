"""Who has created, deleted or last changed the versions of a secret."""

from __future__ import annotations

from collections.abc import Mapping
from sys import intern

from ...framework.messages import Request

Author = str
"""An operation and its client, separated by commas: operation, entity id, client id, display name. The client id is
empty if there is an entity, as both are the same then. One text is enough, since nothing is looked for in it, and every
write stores the authors of all versions."""


def author(req: Request, operation: str = "") -> Author:
    """Who makes this request. Empty if nobody does, as when the server acts by itself."""
    client = req.client
    if client is None:
        return ""
    return join(operation or req.op, client.entity_id, client.client_id, client.display_name)


def join(operation: str, entity_id: str, client_id: str, actor: str) -> Author:
    return intern(f"{operation},{entity_id},{'' if entity_id else client_id},{actor}")  # many versions have the same


def only_of(versions: Mapping[str, object], authors: dict[str, Author]) -> dict[str, Author]:
    """Remove the authors of other versions from ``authors``, and return it."""
    for number in authors.keys() - versions.keys():
        del authors[number]
    return authors


def describe(author: Author | None) -> Mapping[str, str] | None:
    """The author as in answers. None if nobody knows it, as for versions that are older than this information."""
    if not author:
        return None
    operation, entity, client, actor = author.split(",", 3)
    shown = {"actor": actor, "client_id": entity or client, "operation": operation}
    return shown | {"entity_id": entity} if entity else shown
