"""A webhook as stored, and the signature of what it posts."""

import hmac
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from secrets import token_bytes
from typing import Annotated, Final, Self, override
from urllib.parse import urlsplit

from ....common.errors import InvalidRequest
from ....common.event_types import event_types_warning
from ....common.records import record_class
from ....framework import Field
from ....framework.formats.base64text import decode_unpadded
from ....framework.settings import Settings
from ....framework.stored_record import later_field
from ....framework.toolkit.stored_config import check_url
from ....framework.wire import PASTED
from ...access.tokens.entry import (
    ALIAS_METADATA,
    ANCESTOR_POLICIES,
    CREATOR,
    UNKNOWN_LOGIN,
    AliasMetadata,
    TokenEntry,
    login_key,
)
from ..subscription import EventSelector

_PREFIX: Final = "whsec_"
_MIN_SECRET_BYTES, _MAX_SECRET_BYTES, _NEW_SECRET_BYTES = 24, 64, 32  # bytes of a secret
_MAX_EVENT_TYPES = 100


@record_class(frozen=True, slots=True)
class Webhook(Settings):
    """A stored webhook.

    ``id`` is part of the storage keys of its events. A new URL gets a new ID, and with it a new queue, so that no
    receiver gets events that were meant for another. ``home`` (a namespace ID), ``policies``, ``entity_id`` and
    ``creator`` are copied from the owner's token, and limit the events that the webhook gets.

    ``login`` is the login from which the token descends: the accessor of its mount, its entity ID, the name of its
    alias, and the result of ``AssignsPolicies.login_account``. It is empty if the token came from no login. If a token
    role or sudo has assigned the policies instead, ``login_home`` is the ID of the login's namespace.

    ``generations`` has the generation of each of the ``entities`` at the time when the owner was set, and
    ``login_generation`` joins those of the ``logins``. ``alias_id`` identifies the alias after a rename.
    """

    url: Annotated[str, Field("URL to which events are posted, such as https://example.com/events.", PASTED)] = ""
    event_types: Annotated[
        tuple[str, ...],
        Field("Event types to deliver, such as kv-v2/*. Supports the * wildcard.", warning=event_types_warning),
    ] = ()
    filter: Annotated[str, Field('Filter expression that events must match, such as operation != "delete".')] = ""
    namespaces: Annotated[
        tuple[str, ...],
        Field(
            "Child namespaces whose events to include, relative to the webhook's namespace. Supports the * wildcard."
        ),
    ] = ()
    secret: Annotated[
        str,
        Field(
            "Signing key: whsec_ followed by 24 to 64 random bytes in base64. Defaults to a new key, "
            "which is shown only once.",
            PASTED,
            sensitive=True,
        ),
    ] = field(default="", repr=False)
    enabled: Annotated[
        bool, Field("If true, events are delivered. Events that occur while the webhook is disabled are skipped.")
    ] = True
    id: str = ""
    home: str = ""
    policies: tuple[str, ...] = ()
    entity_id: str = ""
    creator: tuple[str, ...] = later_field((), ignorable=True)
    login: tuple[str, ...] = later_field((), ignorable=True)
    generations: tuple[str, ...] = later_field((), ignorable=True)
    alias_id: str = later_field("", ignorable=True)
    login_generation: str = later_field("", ignorable=True)
    alias_metadata: AliasMetadata | None = later_field(None, ignorable=True)  # as in ``TokenEntry``
    ancestor_policies: Mapping[str, Sequence[str]] | None = later_field(None, ignorable=True)  # likewise
    login_home: str | None = later_field(None, ignorable=True)

    @property
    def entities(self) -> list[tuple[str, str]]:
        """The owner's entity and those that created the owner's token, each as its ID and ``Namespace.token_id``."""
        return [pair for pair in ((self.entity_id, self.home), *self.owner().creators) if pair[0]]

    @property
    def logins(self) -> list[tuple[str, str]]:
        """Like ``entities``, but each ID is followed by the login, so that a revocation can spare their others."""
        key = login_key(self.login[0], self.login[2]) if self.login else UNKNOWN_LOGIN
        return [(f"{entity_id}/{key}", namespace) for entity_id, namespace in self.entities]

    @property
    def has_unknown_origin(self) -> bool:
        """Whether an earlier release stored this webhook for an entity, without recording its login."""
        return bool(self.entity_id) and not (self.generations or self.login)

    @override
    def check(self) -> None:
        """Validate the URL, event types, filter and signing secret. Raises InvalidRequest if one is invalid, or the URL
        contains credentials.
        """
        check_url("url", self.url)
        if "@" in urlsplit(self.url).netloc:
            raise InvalidRequest(
                "url must not contain a user name or password: "
                "to authenticate deliveries, the receiver should verify the webhook signature of each request"
            )
        if not 1 <= len(self.event_types) <= _MAX_EVENT_TYPES:
            raise InvalidRequest(f"event_types must have 1 to {_MAX_EVENT_TYPES} patterns, such as kv-v2/*")
        EventSelector("", self.event_types, self.namespaces, self.filter)
        if self.secret:
            self._key()

    def _key(self) -> bytes:
        """Decode the signing key from ``secret``. Raises InvalidRequest if it is malformed."""
        problem = f"secret must be {_PREFIX} and {_MIN_SECRET_BYTES} to {_MAX_SECRET_BYTES} random bytes in base64"
        key = decode_unpadded(self.secret.removeprefix(_PREFIX).rstrip("="), problem)
        if not _MIN_SECRET_BYTES <= len(key) <= _MAX_SECRET_BYTES:
            raise InvalidRequest(problem)
        return key

    def with_new_secret(self) -> Self:
        return replace(self, secret=_PREFIX + b64encode(token_bytes(_NEW_SECRET_BYTES)).decode())

    def owner(self) -> TokenEntry:
        """Build a token entry with the owner's permissions, since the owner's original token may have expired."""
        return TokenEntry(
            policies=self.policies,
            path="sys/events/webhooks",
            namespace=self.home,
            entity_id=self.entity_id,
            extensions={
                CREATOR: self.creator,
                ALIAS_METADATA: self.alias_metadata,
                ANCESTOR_POLICIES: self.ancestor_policies,
            },
        )

    def headers(self, id_: str, time: int, body: bytes) -> dict[str, str]:
        """Return the signed headers for a delivery at ``time`` (seconds since the epoch), per Standard Webhooks
        1.0.0.
        """
        signature = hmac.digest(self._key(), f"{id_}.{time}.".encode() + body, "sha256")
        return {
            "Content-Type": "application/json",
            "webhook-id": id_,
            "webhook-timestamp": str(time),
            "webhook-signature": f"v1,{b64encode(signature).decode()}",
        }
