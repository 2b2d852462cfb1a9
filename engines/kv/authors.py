"""Attribution: which client created, deleted or last updated the versions of a secret."""

from collections.abc import Mapping
from sys import intern

from ...framework.messages import Request

Author = str
"""An operation and its client, separated by commas: operation, entity ID, client ID, display name. The client ID is
empty if there is an entity, because the two are then equal. A compact string is used because it is never searched, and
every write stores the authors of all versions.
"""


def author(req: Request, operation: str = "") -> Author:
    """Return the author string for a request, or an empty string if it has no client, as for internal requests."""
    client = req.client
    if client is None:
        return ""
    return encode_author(operation or req.op, client.entity_id, client.client_id, client.display_name)


def encode_author(operation: str, entity_id: str, client_id: str, actor: str) -> Author:
    """Encode an operation and its client as an author string."""
    return intern(f"{operation},{entity_id},{'' if entity_id else client_id},{actor}")  # Many versions share an author.


def prune_authors(versions: Mapping[str, object], authors: dict[str, Author]) -> dict[str, Author]:
    """Remove the entries of ``authors`` whose version is not in ``versions``, in place, and return ``authors``."""
    for number in authors.keys() - versions.keys():
        del authors[number]
    return authors


def describe_author(author: Author | None) -> Mapping[str, str] | None:
    """Return an author in the API's format, or None if it is unknown, as for versions that predate attribution."""
    if not author:
        return None
    operation, entity, client, actor = author.split(",", 3)
    fields = {"actor": actor, "client_id": entity or client, "operation": operation}
    return fields | {"entity_id": entity} if entity else fields
