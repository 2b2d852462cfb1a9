"""Records who has sent a one-time link and what became of it. A link carries a wrapping token.

A record is stored in the namespace of the token, under the token's keyed hash, and has neither the token nor the
secret. It is deleted a week after the link expires.
"""

from dataclasses import replace
from typing import Final

from ....common.clock import Clock
from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....framework import View
from ....framework.storage import ReadView
from ....framework.stored_record import StoredRecord
from ...mounts.layout import ROOT_NAMESPACE_ID, Namespace
from ..expiry.expiry import Expiry
from ..tokens.tokens import TokenEntry, TokenStore

WRAP_PATH: Final = "sys/wrapping/wrap"
MAX_LINKS_PER_SENDER: Final = 100
UNOPENED, OPENED, REVOKED, EXPIRED = "unopened", "opened", "revoked", "expired"
_RETENTION_SECONDS: Final = 7 * 86_400
_EXPIRY_KIND: Final = "sent-link"


@record_class(frozen=True, slots=True)
class SentLink(StoredRecord):
    """``key`` is the hash of the wrapping token. ``outcome`` is OPENED, REVOKED or empty. Times are Unix seconds."""

    key: str = ""
    sender: str = ""
    accessor: str = ""
    name: str = ""
    creation_time: float = 0.0
    expire_time: float = 0.0
    outcome: str = ""


def _record_key(key: str) -> str:
    namespace_id = key.partition(".")[2] or ROOT_NAMESPACE_ID
    return f"{Namespace(namespace_id).prefix}sys/sent-link/id/{key}"


async def find_link(view: ReadView, key: str) -> SentLink | None:
    """Return the link whose token has the hash ``key``, in any namespace."""
    raw = await view.get(_record_key(key))
    return None if raw is None else SentLink.load(raw)


async def record_use(view: View, token: TokenEntry) -> None:
    """Mark the link of a token as opened, if it has one. Call this in the transaction that consumes the token."""
    if token.path == WRAP_PATH and (link := await find_link(view, token.key)) is not None:
        view.put(_record_key(link.key), replace(link, outcome=OPENED).dump())


class SentLinks:
    """The links of one namespace."""

    def __init__(self, namespace: Namespace, tokens: TokenStore, expiry: Expiry, clock: Clock) -> None:
        self._namespace = namespace
        self._tokens = tokens
        self._expiry = expiry
        self._clock = clock
        expiry.register(_EXPIRY_KIND, end=self._delete)

    def _sender_prefix(self, sender: str) -> str:
        return f"{self._namespace.prefix}sys/sent-link/sender/{sender}/"

    async def add(self, view: View, sender: str, token: TokenEntry, name: str) -> SentLink:
        """Record a valid wrapping token as a link of ``sender``. Raises InvalidRequest."""
        if token.path != WRAP_PATH or token.namespace != self._namespace.token_id:
            raise InvalidRequest(f"the token must be from {WRAP_PATH} in this namespace")
        if await find_link(view, token.key) is not None:
            raise InvalidRequest("this link already has a sender")
        await self._make_room(view, sender)
        expire_time = token.creation_time + token.creation_ttl
        link = SentLink(token.key, sender, token.accessor, name, token.creation_time, expire_time)
        view.put(_record_key(link.key), link.dump())
        view.put(self._sender_prefix(sender) + link.key, b"")
        self._expiry.add(view, expire_time + _RETENTION_SECONDS, _EXPIRY_KIND, link.key)
        return link

    async def _make_room(self, view: View, sender: str) -> None:
        """Forget the oldest link that no longer works, if the sender is at the limit."""
        links = await self.of_sender(view, sender)
        if len(links) < MAX_LINKS_PER_SENDER:
            return
        for link in reversed(links):
            if await self.status(view, link) != UNOPENED:
                self._expiry.remove(view, link.expire_time + _RETENTION_SECONDS, _EXPIRY_KIND, link.key)
                await self._delete(view, link.key)
                return
        raise InvalidRequest(f"you already have {MAX_LINKS_PER_SENDER} unopened links: revoke one of them first")

    async def of_sender(self, view: ReadView, sender: str) -> list[SentLink]:
        """Return a sender's links, newest first."""
        links = [await find_link(view, key) for key in await view.list(self._sender_prefix(sender))]
        return sorted(filter(None, links), key=lambda link: link.creation_time, reverse=True)

    async def status(self, view: ReadView, link: SentLink) -> str:
        if link.outcome:
            return link.outcome
        if await self._tokens.by_accessor(view, link.accessor) is not None:
            return UNOPENED
        # Every use is recorded, so a token that is gone before its time was revoked, for example by an administrator.
        return EXPIRED if link.expire_time <= self._clock.time() else REVOKED

    async def revoke(self, view: View, link: SentLink) -> str:
        """Revoke a link unless it has been opened or has expired, and return its status."""
        status = await self.status(view, link)
        if status == OPENED:
            return status
        await self._tokens.trees.revoke(view, link.key)  # An expired token could revive if the clock is corrected.
        if status == EXPIRED:
            return status
        view.put(_record_key(link.key), replace(link, outcome=REVOKED).dump())
        return REVOKED

    async def _delete(self, view: View, key: str) -> None:
        if (link := await find_link(view, key)) is not None:
            view.delete(_record_key(key))
            view.delete(self._sender_prefix(link.sender) + key)
