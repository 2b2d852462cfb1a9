"""The ``X-Vault-Index`` header, with which a client requires later reads to reflect at least a given storage state.

The value is base64 of ``v1:<cluster id>:<index>:<index>:``, which Vault's clients can merge and compare. OpenBao's
format, base64 of the JSON object ``{"cluster": ..., "value": <index>}``, is also accepted.
"""

import base64
from typing import NamedTuple

from ...framework.formats import jsontext

INDEX, INCONSISTENT = "X-Vault-Index", "X-Vault-Inconsistent"
POLICIES = frozenset({"", "fail", "forward-active-node"})
"""Allowed values of ``X-Vault-Inconsistent``."""


class Index(NamedTuple):
    """A replication state: a cluster ID and an index in its storage."""

    cluster: str
    value: int

    def text(self) -> str:
        """Encode the state as a header value in Vault's format."""
        return base64.b64encode(f"v1:{self.cluster}:{self.value}:{self.value}:".encode()).decode()

    @property
    def header(self) -> dict[str, str]:
        return {INDEX: self.text()}

    @classmethod
    def parse(cls, text: str) -> Index:
        """Parse a header value in Vault's or OpenBao's format. Raises ValueError if it is malformed."""
        raw = base64.b64decode(text, validate=True)
        if not raw.startswith(b"v1:"):
            decoded = jsontext.loads(raw)
            if not isinstance(decoded, dict):
                return cls("", 0)
            value = decoded.get("value", 0)
            return cls(str(decoded.get("cluster", "")), int(value) if isinstance(value, int | str) else 0)
        _, cluster, local, replicated, _ = raw.decode().split(":")
        return cls(cluster, max(int(local), int(replicated)))
