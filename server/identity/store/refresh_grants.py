"""The stored state of OIDC refresh tokens. ``oidc/refresh.py`` issues and rotates the tokens.

A grant stands for one login of a user to an application, and for all refresh tokens that descend from that login.
Grants are stored with the entities and not with the OIDC provider, because they are revoked with entities and sessions.
A grant with a ``protected_address`` stands for a cookie instead of refresh tokens: see ``oidc/gate/``.

    identity/refresh-grant/<entity>/<name>    a RefreshGrant
    identity/refresh-session/<token key>      id of the entity that has grants from this session

An entity has a limited number of grants of each of these two kinds. Each new grant replaces the expired ones, so no
timer deletes them.
"""

from collections.abc import Callable, Sequence
from dataclasses import field
from functools import cached_property
from typing import Final

from ....common.clock import Clock
from ....common.records import record_class
from ....framework.memo import Memo
from ....framework.storage import ReadView, View
from ....framework.stored_record import StoredRecord, later_field
from ....framework.toolkit.intact_reads import IntactView, get_intact, is_stored
from ...access.tokens.entry import AliasMetadata, TokenEntry
from ...mounts.layout import token_namespace_prefix

MAX_GRANTS_PER_ENTITY: Final = 100
MAX_GATE_LOGINS_PER_ENTITY: Final = 400  # A wildcard address needs one for each host and browser.
SESSIONS_FOLDER: Final = "identity/refresh-session/"
_CACHE_SIZE: Final = 1000


@record_class(frozen=True, slots=True)
class RefreshGrant(StoredRecord):
    """What an application may obtain with its current refresh token. Times are in seconds since the epoch."""

    provider: str
    client_id: str
    client_instance: str
    scopes: tuple[str, ...]
    session: str  # key of the token with which the user authorized the application
    alias_id: str  # the alias with which the user logged in
    auth_time: int
    creation_time: float
    expire_time: float
    rotation_time: float
    rotation_key: str = field(repr=False)  # derives each refresh token from its predecessor
    token_hash: str = ""
    previous_token_hash: str = ""
    account: tuple[str, ...] = later_field((), ignorable=True)  # see ``StoresAccounts``
    alias_metadata: AliasMetadata | None = later_field(None, ignorable=True)  # as in ``TokenEntry``
    has_mfa: bool = later_field(False, ignorable=True)  # whether the session's login has proved a second factor
    # A node that does not know these fields can only revoke such a grant.
    protected_address: str = later_field("", ignorable=True)
    browser_id: str = later_field("", ignorable=True)  # see ``browsers.py``
    login_site: str = later_field("", ignorable=True)  # where the cookie with that ID is, see ``OidcEngine``
    browser: str = later_field("", ignorable=True)  # as in ``TokenEntry``


class RefreshGrants:
    """The grants of the namespace with the storage ``prefix``."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix

    async def get(self, view: ReadView, entity_id: str, name: str) -> RefreshGrant | None:
        """Return a grant, even if it has expired, or None if it was revoked."""
        raw = await view.get(self._folder(entity_id) + name)
        return None if raw is None else RefreshGrant.load(raw)

    async def get_cached(self, view: ReadView, entity_id: str, name: str) -> RefreshGrant | None:
        """Like ``get``, for a grant that is read on every request. It is decoded again only if it has changed."""
        raw = await view.get(self._folder(entity_id) + name)
        return None if raw is None else self._decode(name, raw)

    @cached_property
    def _decode(self) -> Memo[RefreshGrant]:
        return Memo(lambda _, raw: RefreshGrant.load(raw), _CACHE_SIZE)

    def put(self, view: View, entity_id: str, name: str, grant: RefreshGrant) -> None:
        view.put(self._folder(entity_id) + name, grant.dump())

    def delete(self, view: View, entity_id: str, name: str) -> None:
        view.delete(self._folder(entity_id) + name)

    async def add(self, view: View, entity_id: str, name: str, grant: RefreshGrant, now: float) -> None:
        """Store a new grant. Of the entity's grants of the same kind, this deletes the expired ones and, at the limit,
        the one that was issued or refreshed longest ago."""
        grants = {
            other_name: other
            for other_name, other in (await self._items(view, entity_id)).items()
            if bool(other.protected_address) == bool(grant.protected_address)
        }
        unexpired = [other for other in grants if grants[other].expire_time > now]
        unexpired.sort(key=lambda other: grants[other].rotation_time, reverse=True)
        limit = MAX_GATE_LOGINS_PER_ENTITY if grant.protected_address else MAX_GRANTS_PER_ENTITY
        for other in grants.keys() - unexpired[: limit - 1]:
            self.delete(view, entity_id, other)
        self.put(view, entity_id, name, grant)
        view.put(_session_key(grant.session), entity_id.encode())

    async def revoke(self, view: View, entity_id: str, where: Callable[[RefreshGrant], bool] = lambda _: True) -> None:
        """Delete all grants of an entity, or those that ``where`` selects. A damaged one might be among those."""
        for name in await view.list(self._folder(entity_id)):
            grant = await self.get(IntactView(view), entity_id, name)
            if grant is None or where(grant):
                self.delete(view, entity_id, name)

    async def gate_logins(self, view: ReadView, entity_id: str, now: float) -> dict[str, RefreshGrant]:
        """Return the unexpired and intact logins of an entity to protected applications, by name."""
        grants = await self._items(IntactView(view), entity_id)
        return {name: grant for name, grant in grants.items() if grant.protected_address and grant.expire_time > now}

    async def holders(self, view: ReadView) -> list[str]:
        return [folder.removesuffix("/") for folder in await view.list(f"{self._prefix}identity/refresh-grant/")]

    async def _items(self, view: ReadView, entity_id: str) -> dict[str, RefreshGrant]:
        """Return the grants of an entity by name."""
        names = await view.list(self._folder(entity_id))
        return {name: grant for name in names if (grant := await self.get(view, entity_id, name))}

    def _folder(self, entity_id: str) -> str:
        return f"{self._prefix}identity/refresh-grant/{entity_id}/"


async def revoke_session_grants(view: View, tokens: Sequence[TokenEntry], clock: Clock) -> None:
    """Revoke the grants of the sessions among ``tokens``, which are being deleted.

    A session that has merely expired keeps its grants. Otherwise, using an application would require keeping Caveau's
    own UI open.
    """
    # The placeholder of a damaged token is used up, and has no entity.
    candidates = [token for token in tokens if token.entity_id or token.num_uses < 0]
    sessions = [token for token in candidates if await is_stored(view, _session_key(token.key))]
    revoked = {token.key for token in tokens if not (token.expire_time and clock.is_due(token.expire_time))}
    for token in sessions:
        if token.key in revoked:
            grants = RefreshGrants(token_namespace_prefix(token.key))
            holder = await get_intact(view, _session_key(token.key))
            for entity_id in [holder.decode()] if holder else await grants.holders(view):
                await grants.revoke(view, entity_id, lambda grant: grant.session in revoked)
        view.delete(_session_key(token.key))


def _session_key(token_key: str) -> str:
    return f"{token_namespace_prefix(token_key)}{SESSIONS_FOLDER}{token_key}"
