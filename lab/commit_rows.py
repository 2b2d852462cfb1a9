"""A ``CommitTrace`` as a trace row. A node records one for each entry, and ``asdict`` would slow its commits down."""

from collections.abc import Sequence
from dataclasses import fields
from operator import attrgetter
from typing import Any

from ..storage.raft.interface import CommitParts, CommitTrace, FollowerTrace

_PART_NAMES = [field.name for field in fields(CommitParts)]
_FOLLOWER_NAMES = [field.name for field in fields(FollowerTrace)]
_STAGE_NAMES = [f.name for f in fields(CommitTrace) if f.name not in ("parts", "followers", "quorum_follower")]
_parts, _follower, _stages = (attrgetter(*names) for names in (_PART_NAMES, _FOLLOWER_NAMES, _STAGE_NAMES))


def to_row(trace: CommitTrace) -> Sequence[Any]:
    followers = {node: _follower(follower) for node, follower in trace.followers.items()}
    return _stages(trace), _parts(trace.parts), followers, trace.quorum_follower and _follower(trace.quorum_follower)


def from_row(row: Sequence[Any]) -> dict[str, Any]:
    """Return the trace in the map form of ``sys/storage/raft/commits``."""
    stages, parts, followers, quorum_follower = row
    return dict(zip(_STAGE_NAMES, stages, strict=True)) | {
        "parts": dict(zip(_PART_NAMES, parts, strict=True)),
        "followers": {node: dict(zip(_FOLLOWER_NAMES, times, strict=True)) for node, times in followers.items()},
        "quorum_follower": quorum_follower and dict(zip(_FOLLOWER_NAMES, quorum_follower, strict=True)),
    }
