"""The credentials that the actors have obtained, and what each of them was derived from."""

from __future__ import annotations

import base64
import hmac
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from urllib.parse import parse_qs, urlsplit

TOTP_PERIOD_SECONDS = 30


@dataclass(eq=False)
class Credential:
    """``sources`` holds tuples such as ``("entity", ID)``. When an operation ends a source, the credential must stop
    working. ``use`` presents it to the server, and returns a true value if the server accepts it.
    """

    kind: str
    name: str
    entity: str
    sources: set[tuple]
    use: Callable[[], object] | None = None
    expires: float = math.inf
    ended_by: str = ""  # the operation after which it must not work
    rejected: bool = False  # whether the server has rejected it since it ended
    may_end: bool = False  # for a factor or webhook: whether an authorized operation may have removed it
    secret: object = None
    outlives_expiry: bool = False  # whether it stays valid when a token in ``sources`` expires

    @property
    def label(self):
        return self.kind

    def deadline(self):
        """Return when it expires, together with the tokens from which it was derived."""
        tokens = [source[1] for source in self.sources if source[0] == "from" and not self.outlives_expiry]
        return min([self.expires, *(token.expires for token in tokens)])


@dataclass(eq=False)
class Token(Credential):
    is_login: bool = False  # whether a login issued it
    batch: bool = False
    accessor: str = ""
    parent: Token | None = None
    creator: Token | None = None  # its parent, even if it has become an orphan
    account: object = None  # with which it, or the token that created it, logged in
    deletions: int = 0  # of that account, at the time
    mount_path: str = ""  # likewise
    policies: frozenset[str] = frozenset()  # including those of the entity, when it was last looked up
    token_policies: tuple[str, ...] = ()
    works: bool = True

    @property
    def label(self):
        return "batch token" if self.batch else "token"

    @property
    def direct(self):
        return self.is_login and not self.batch

    @property
    def has_deleted_account(self):
        """Whether it is a login whose account has been deleted since, even if that was recreated."""
        return self.direct and self.account.deletions != self.deletions

    @property
    def login(self):
        """The token of the login from which it descends, if any."""
        first = self.lineage()[-1]
        return first if first.is_login else None

    def lineage(self):
        return [self, *(self.parent.lineage() if self.parent else ())]


@dataclass(eq=False)
class Webhook(Credential):
    """``login`` is the token of the login that assigned ``token_policies``, if one did."""

    token_policies: tuple[str, ...] = ()
    login: Token | None = None
    excess: set[str] = field(default_factory=set)  # the paths that it last delivered although it should not


class App:
    """An authenticator app (RFC 6238)."""

    def __init__(self, key, method):
        self.key, self.method, self._counter = key, method, 0

    def code(self, client):
        """Return an unused code, after waiting for the next one if necessary."""
        if client.now // TOTP_PERIOD_SECONDS == self._counter:
            client.wait(TOTP_PERIOD_SECONDS)
        self._counter = int(client.now // TOTP_PERIOD_SECONDS)
        digest = hmac.digest(base64.b32decode(self.key + "=" * (-len(self.key) % 8)), self._counter.to_bytes(8), "sha1")
        offset = digest[-1] & 15
        return f"{(int.from_bytes(digest[offset : offset + 4]) & 0x7FFFFFFF) % 10**6:06}"


def key_in(data):
    """Return the TOTP key in a response."""
    return parse_qs(urlsplit(data["url"]).query)["secret"][0]


class Ledger:
    def __init__(self):
        self.all = []
        self.operation = ""  # the one in progress

    def add(self, credential):
        if credential.entity:
            credential.sources.add(("entity", credential.entity))
        number = 1 + sum(other.name.rpartition("#")[0] == credential.name for other in self.all)
        credential.name += f"#{number}"
        self.all.append(credential)
        return credential

    def live(self, kind, entity=None):
        """Return the credentials of a kind that nothing has ended, by name, oldest first."""
        return {
            each.name: each
            for each in self.all
            if each.kind == kind and not each.ended_by and entity in (None, each.entity)
        }

    def live_names(self, kind):
        """Like ``live``, without the numbers."""
        return {name.rpartition("#")[0] for name in self.live(kind)}

    def end(self, *source, spare=None, kept=()):
        """End what depends on ``source``, except what is from ``kept`` tokens or from the session of ``spare``."""
        spared = {("from", token) for token in (*kept, *(spare.lineage() if spare else ()))}
        for credential in self.all:
            if source in credential.sources and not credential.ended_by and not spared & credential.sources:
                self.finish(credential)

    def finish(self, credential):
        credential.ended_by = credential.ended_by or self.operation
        self.end("from", credential)

    def merge(self, source, target):
        """Give the credentials of the entity ``source`` to ``target``."""
        for credential in self.all:
            credential.entity = target if credential.entity == source else credential.entity
            credential.sources = {
                tuple(target if part == source else part for part in each) for each in credential.sources
            }

    def release_factors(self, entity, *kinds):
        """Record that an authorized operation may have removed these kinds of an entity's factors."""
        for credential in self.all:
            if credential.entity == entity and credential.kind in kinds:
                credential.may_end = True
