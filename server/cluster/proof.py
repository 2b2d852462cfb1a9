"""How a new node and the cluster prove to each other that they know the same secret, without sending it.

The secret is a challenge that only the seal's key can decrypt, or a join token. Each side sends an HMAC-SHA256 (RFC
2104) over its claims. So they can be trusted even if TLS is off or the server's certificate was not verified.
"""

import base64
import hmac
from typing import Annotated

import orjson

from ...common.errors import InvalidRequest, StoreError
from ...common.records import record_class
from ...framework import Field
from ...framework.formats.base64text import encode_urlsafe
from ...framework.settings import Settings
from ...framework.stored_record import later_field

TOKEN_ID_BYTES = 9
"""Length of the name in a join token, in bytes; the rest is the secret."""
SECRET_BYTES = 32
"""Length of a secret, in bytes."""


class JoinRejected(StoreError):
    """The cluster rejected this node. The message says what to do."""

    status = 400


@record_class(frozen=True, slots=True)
class JoinRequest(Settings):
    """A node's request to become a member."""

    server_id: Annotated[str, Field("ID of the joining node.")] = ""
    cluster_addr: Annotated[str, Field("Address (HOST:PORT) at which other nodes can reach the joining node.")] = ""
    non_voter: Annotated[bool, Field("If true, the node joins as a non-voter.")] = False
    public_key: Annotated[str, Field("Public key for the node's certificate, as base64-encoded DER.")] = ""
    answer: Annotated[str, Field("Base64-encoded proof that the node knows the challenge or the join token.")] = ""
    token: Annotated[str, Field("Name of the node's join token. Omitted when responding to a challenge.")] = ""
    keeps_disk_id: Annotated[bool, Field("If true, the node stores the disk ID of this admission.")] = later_field(
        False
    )

    @property
    def claims(self) -> tuple[str | bool, ...]:
        """The fields that the proof authenticates."""
        return self.server_id, self.cluster_addr, self.non_voter, self.public_key


def prove(secret: bytes, side: str, *claims: str | int) -> str:
    """Return the base64 HMAC with which ``side`` (``node`` or ``cluster``) authenticates its claims."""
    return encode(hmac.digest(secret, orjson.dumps(["caveau join 1", side, *claims]), "sha256"))


def verify(proof: str, secret: bytes, side: str, *claims: str | int) -> None:
    """Verify a proof in constant time. Raises InvalidRequest if it does not match."""
    if not hmac.compare_digest(proof.encode(), prove(secret, side, *claims).encode()):
        raise InvalidRequest("invalid answer given")


def encode(raw: bytes) -> str:
    return base64.b64encode(raw).decode()


def format_token(name: bytes, secret: bytes) -> str:
    return "cj." + encode_urlsafe(name + secret)


def parse_token(token: str) -> tuple[str, bytes]:
    """Return the token's name, as the cluster stores it, and its secret. Raises InvalidRequest."""
    try:
        raw = base64.urlsafe_b64decode(token.removeprefix("cj.") + "==")
    except ValueError:
        raw = b""
    if not token.startswith("cj.") or len(raw) != TOKEN_ID_BYTES + SECRET_BYTES:
        raise InvalidRequest("invalid join token: create one on the cluster with: caveau operator raft join-token")
    return raw[:TOKEN_ID_BYTES].hex(), raw[TOKEN_ID_BYTES:]
