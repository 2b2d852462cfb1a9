"""The links to tokens, leases, refresh tokens and former logins. Readers ignore one whose record is gone.

A token or a lease that lacks a link is revoked instead if what has issued it is gone.
"""

from dataclasses import replace

from ...access.expiry.expiry_index import entry_key
from ...access.expiry.lease_index import escape, leases_prefix
from ...access.leases.lease import LeaseEntry
from ...access.leases.leases import LEASE_KIND, pointer_keys
from ...access.tokens.accessors import is_migrated_accessor
from ...access.tokens.entry import TokenEntry, lease_id, token_key_of_lease
from ...access.tokens.tokens import BACKDATING_DIVISOR, EXPIRY_KIND
from ...identity.store.refresh_grants import SESSIONS_FOLDER, RefreshGrant
from ...mounts.layout import token_namespace_prefix
from .entries import Correction, Entries
from .issuers import should_be_revoked, token_key

_LONG_AGO = 1.0  # an expiry time that is due whatever the clock says


async def of_token(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    name = key.rpartition("/")[2]
    token, links = TokenEntry.load(name, raw), dict[str, bytes]()
    if token.parent:
        links[f"{token_namespace_prefix(token.parent)}sys/token/parent/{token.parent}/{name}"] = b""
    if is_migrated_accessor(token.accessor):
        links[f"{token_namespace_prefix(token.accessor)}sys/token/accessor/{token.accessor}"] = name.encode()
    # The server completes this index when it is first used, so an absent entry is no fault: see ``entity_index.py``.
    if token.entity_id and await entries.is_lost(by_entity := f"{prefix}sys/token/entity/{token.entity_id}/{name}"):
        links[by_entity] = b""
    by_time = {entry_key(prefix, token.expire_time, EXPIRY_KIND, name): b""} if token.expire_time else {}
    if id_ := lease_id(token):
        by_time[leases_prefix(prefix) + id_] = name.encode() if token.lease else b""
    corrections = await entries.require(key, by_time)
    # ``TokenStore.prepare_to_expire`` replaces both of these with one entry that is always due.
    backdated = entry_key(prefix, token.expire_time / BACKDATING_DIVISOR, EXPIRY_KIND, name)
    if corrections and token.expire_time and await entries.is_stored(backdated):
        corrections, links[backdated] = [], b""
    corrections += await entries.require(key, links)
    if not corrections or not await should_be_revoked(entries, name):
        return corrections
    # The server revokes a token that is used up and due, with everything that depends on it.
    used_up = [Correction(key, key, token._replace(num_uses=-1).dump(), revokes=True)] if token.num_uses >= 0 else []
    return used_up + await entries.require(key, {entry_key(prefix, _LONG_AGO, EXPIRY_KIND, name): b""})


async def of_lease(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    id_ = key.removeprefix(leases_prefix(prefix))
    if token_key_of_lease(id_, raw):
        return []
    lease = LeaseEntry.load(raw)
    corrections = await entries.require(key, _lease_links(prefix, id_, lease))
    if not corrections or lease.irrevocable or lease.due == _LONG_AGO:
        return corrections
    if not await should_be_revoked(entries, lease.token):
        return corrections
    lease = replace(lease, expire_time=lease.issue_time, due=_LONG_AGO, is_revoked=True)
    revocation = Correction(key, key, lease.dump(), revokes=True)
    return [revocation, *await entries.require(key, _lease_links(prefix, id_, lease))]


def _lease_links(prefix: str, id_: str, lease: LeaseEntry) -> dict[str, bytes]:
    links = pointer_keys(prefix.split("/")[1], lease)
    if lease.due:
        links.append(entry_key(prefix, lease.due, LEASE_KIND, escape(id_)))
    if lease.irrevocable:
        links.append(f"{prefix}sys/lease/irrevocable/{escape(id_)}")
    return dict.fromkeys(links, b"")


async def of_refresh_grant(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    session, entity_id = RefreshGrant.load(raw).session, key.split("/")[-2]
    if not await entries.is_stored(token_key(session)):  # a grant outlives a session that has expired
        return []
    link = f"{token_namespace_prefix(session)}{SESSIONS_FOLDER}{session}"
    return await entries.require(key, {link: entity_id.encode()})


async def of_former_login(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    owner_id, former_id, *_ = raw.decode().split("/")
    ids = {former_id}
    for kind in ("entity", "merged", "alias"):  # a record outlives its owner, but the owner's link does not
        if await entries.is_stored(f"{prefix}identity/{kind}/{owner_id}"):
            ids.add(owner_id)
    login = key.split("/")[-2]
    return await entries.require(key, {f"{prefix}identity/former-logins-of/{id_}/{login}": b"" for id_ in ids})
