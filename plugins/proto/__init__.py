"""The gRPC methods and messages of Vault's plugin protocol, limited to the fields that Caveau uses.

``go_plugin`` manages the process. ``backend`` and ``database`` are what plugins implement, and ``host`` is what the
server implements for them. Durations are in nanoseconds, and fields named ``data`` or ``internal_data`` hold JSON.
"""

from ...framework.formats.protobuf import Message

_NANOSECONDS_PER_SECOND = 10**9
_MAX_DURATION_NANOSECONDS = 2**63 - 1


class Method[RequestT: Message, ResponseT: Message]:
    """A gRPC method: its path, and the types of its messages."""

    def __init__(self, path: str, request: type[RequestT], response: type[ResponseT]) -> None:
        self.path, self.request, self.response = path, request, response


def to_nanoseconds(seconds: float) -> int:
    """Convert a duration for a message. It is capped at 292 years, the longest that Go can represent."""
    return min(int(seconds * _NANOSECONDS_PER_SECOND), _MAX_DURATION_NANOSECONDS)


def to_seconds(nanoseconds: int) -> int:
    """Convert a duration from a message. A positive one never becomes 0, which means "default" or "unlimited"."""
    return nanoseconds // _NANOSECONDS_PER_SECOND or int(nanoseconds > 0)
