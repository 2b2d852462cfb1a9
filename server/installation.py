"""The identity of an installation: its cluster's name and ID."""

import secrets
import uuid
from collections.abc import Mapping
from typing import Final

import orjson

from ..framework.storage import ReadView, View
from .mounts.layout import CLUSTER_KEY

NO_CLUSTER: Final[Mapping[str, str]] = {"cluster_name": "", "cluster_id": ""}


async def load_cluster(view: ReadView, before: Mapping[str, str]) -> Mapping[str, str]:
    """Read the cluster's name and ID from storage, or return placeholders if none are stored. The previous value,
    ``before``, is not used.
    """
    raw = await view.get(CLUSTER_KEY)
    stored: Mapping[str, str] = orjson.loads(raw) if raw else NO_CLUSTER
    return stored


async def read_cluster_id(view: ReadView) -> str:
    """Return the cluster's ID, which is empty until a new server first becomes active."""
    return (await load_cluster(view, NO_CLUSTER))["cluster_id"]


async def create_cluster_identity(view: View, name: str) -> None:
    """Store the cluster's name and ID unless it has them. A name is generated if ``name`` is empty."""
    if not await view.get(CLUSTER_KEY):
        name = name or f"vault-cluster-{secrets.token_hex(4)}"
        view.put(CLUSTER_KEY, orjson.dumps({"cluster_name": name, "cluster_id": str(uuid.uuid4())}))
