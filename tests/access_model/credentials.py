"""The credentials that the actors have obtained, and what each of them was derived from."""

import base64
import hmac
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from urllib.parse import parse_qs, urlsplit

from caveau.tests.access_model.exceptions import MayEnd
from caveau.tests.access_model.manual import Row

TOTP_PERIOD_SECONDS = 30


@dataclass
class Origin:
    """How a credential was obtained, as recorded when it was issued. Only a merge or the loss of a parent changes it.

    ``user`` differs from ``entity`` if a user has created a token for another entity. ``has_mfa`` is None if the model
    cannot know whether the login has proved a second factor.
    """

    entity: str = ""
    user: str = ""
    account: object = None
    alias: object = None
    login_name: str = ""
    has_mfa: bool | None = False
    browser: object = None

    @property
    def owners(self):
        return {self.entity, self.user} - {""}

    @property
    def mount(self):
        return self.account.mount if self.account else None


@dataclass(eq=False)
class Credential:
    """``use`` presents it to the server, and returns a true value if the server accepts it. Unless it ``is_reusable``,
    only ``peek`` can tell whether it works without using it up.

    It is revoked with its ``parent``. If it ``is_bound``, it also expires with that.
    """

    row: Row
    kind: str
    name: str
    origin: Origin
    use: Callable[[], object] | None = None
    expires: float = math.inf
    parent: Credential | None = None
    is_bound: bool = True
    is_reusable: bool = False
    peek: Callable[[], object] | None = None
    suspension: Callable[[], str] | None = None  # returns what suspends it, besides the events in its row
    secret: object = None
    ended_by: str = ""  # the operation after which it must not work
    may_end: MayEnd | None = None
    rejected: bool = False  # whether the server has rejected it since it ended

    @property
    def entity(self):
        return self.origin.entity

    @property
    def label(self):
        return self.kind

    def lineage(self):
        return [self, *(self.parent.lineage() if self.parent else ())]

    def deadline(self):
        return min(self.expires, self.parent.deadline() if self.parent and self.is_bound else math.inf)


@dataclass(eq=False)
class Token(Credential):
    is_login: bool = False  # whether a login issued it
    batch: bool = False
    accessor: str = ""
    account: object = None  # with which it, or the token that created it, logged in
    deletions: int = 0  # of that account, at the time
    mount_path: str = ""  # likewise
    policies: frozenset[str] = frozenset()  # including those of the entity, when it was last looked up
    token_policies: tuple[str, ...] = ()
    ancestors: tuple[Token, ...] = ()  # its creator and that token's ancestors, even if it is an orphan
    ancestors_policies: frozenset[str] = frozenset()  # of those that had its entity when it was created
    works: bool = True

    @property
    def label(self):
        return "batch token" if self.batch else self.kind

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

    def has_lost_login(self, world):
        """Return whether the account with which its session logged in is gone, or is no longer that user's."""
        if (login := self.login) is None:
            return False
        account = login.account
        is_same_user = world.people.entity_of(account) == login.entity
        return not (account.mount.enabled and account.deletions == login.deletions and is_same_user)


@dataclass(eq=False)
class Webhook(Credential):
    token_policies: tuple[str, ...] = ()
    follows_account: bool = False  # whether its account has assigned those policies, and not a token role
    excess: set[str] = field(default_factory=set)  # the paths that it last delivered although it should not


class App:
    """An authenticator app (RFC 6238)."""

    def __init__(self, key, method):
        self.key, self.method, self._counter = key, method, 0

    def code(self, client):
        """Return an unused code, after waiting for the next one if necessary."""
        while client.now // TOTP_PERIOD_SECONDS <= self._counter:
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

    def finish(self, credential):
        if not credential.ended_by:
            credential.ended_by = self.operation
            for child in self._children_of(credential):
                self.finish(child)

    def excuse(self, credential, reason):
        """Record that a credential may have ended. The next check finds out whether it has."""
        credential.may_end = reason
        for child in self._children_of(credential):
            self.excuse(child, reason)

    def _children_of(self, credential):
        return [each for each in self.all if each.parent is credential]

    def merge(self, source, target):
        """Give the credentials of the entity ``source`` to ``target``."""
        for origin in (credential.origin for credential in self.all):
            origin.entity, origin.user = (target if id_ == source else id_ for id_ in (origin.entity, origin.user))

    def release_factors(self, entity, *kinds):
        """Record that an authorized operation may have removed these kinds of an entity's factors."""
        for credential in self.all:
            if credential.entity == entity and credential.kind in kinds:
                self.excuse(credential, MayEnd.REMOVED_BY_PERMISSION)
