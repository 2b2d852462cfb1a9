"""The header that tells a forwarding node or proxy whether it may send a request again after a 503."""

from typing import Final

OUTCOME: Final = "X-Caveau-Outcome"
NOT_STARTED: Final = "not-started"
"""The request was forwarded for a term in which this node does not lead, and it will never be executed."""
UNKNOWN: Final = "unknown"
"""The request may have taken effect, so sending it again could undo a later write."""
