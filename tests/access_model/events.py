"""Applies an event of the manual to the credentials. Its row decides whether the event revokes a credential's kind,
and what the credential recorded when it was issued decides whether the event is about it.

``spare`` is the caller, whose session stays valid. ``kept`` selects what the caller had no permission to revoke.
"""

from caveau.tests.access_model import manual
from caveau.tests.access_model.exceptions import MayEnd

_SESSIONS = {manual.TOKEN, manual.BATCH_TOKEN, manual.LEASE, manual.BATCH_LEASE}
_BY_LOGIN = {*_SESSIONS, manual.WEBHOOK}
_BY_AUTH_METHOD = {*_BY_LOGIN, manual.APPLICATION_LOGIN, manual.PASSKEY_LOGIN}
_OF_THE_ENTITY = {manual.PASSKEY_LOGIN, manual.FUTURE_FACTOR, manual.FACTOR}  # and not of a login
_FOLLOWING_ALIASES = {"Revoke all sessions", "Change password", "Reset password", "Lost phone", "Offboard"}


def to_user(world, event, entity, *, mount=None, follows_aliases=True, **limits):
    """With ``mount``, the event is only about the user's logins there."""
    follows = follows_aliases and event in _FOLLOWING_ALIASES
    own = (alias for alias in world.people.aliases if follows and alias.entity == entity)
    aliases = [alias for alias in own if mount in (None, alias.mount)]
    names = {(alias.mount, name) for alias in aliases for name in alias.names}
    former_entities = {id_ for alias in _namesakes(world, names) for id_ in alias.entities}

    def decide(row, origin):
        if entity in origin.owners:
            return mount in (None, origin.mount) or (row not in _BY_AUTH_METHOD and MayEnd.SAME_USER)
        if row in _OF_THE_ENTITY:
            return False
        if origin.alias in aliases:
            return True
        if origin.alias and (origin.mount, origin.login_name) in names:
            return MayEnd.SHARED_NAME
        records_login = row in _BY_LOGIN and origin.account
        return not records_login and not former_entities.isdisjoint(origin.owners) and MayEnd.FORMER_ENTITY

    _apply(world, event, decide, **limits)


def to_account(world, event, account, **limits):
    aliases = _namesakes(world, {(account.mount, name) for name in account.usernames})
    entities = {id_ for alias in aliases for id_ in alias.entities}
    exact = _BY_AUTH_METHOD if event == "Change password" else _BY_LOGIN

    def decide(row, origin):
        # A passkey belongs to its user, and stays with them if the account goes to another one.
        is_left_behind = row is manual.FUTURE_FACTOR and origin.entity != world.people.entity_of(account)
        if origin.account is account and not is_left_behind:
            return True
        return row not in exact and not entities.isdisjoint(origin.owners) and MayEnd.SAME_USER

    _apply(world, event, decide, **limits)


def to_alias(world, alias):
    def decide(row, origin):
        is_same_user = row not in _BY_AUTH_METHOD and alias.entity in origin.owners
        return origin.alias is alias or (is_same_user and MayEnd.SAME_USER)

    _apply(world, "Remove alias", decide)


def to_auth_method(world, mount, **limits):
    _apply(world, "Disable auth method", lambda _, origin: origin.mount is mount, **limits)


def suspension_of(world, credential):
    """Return the event that keeps a credential from working until it is undone, or an empty string."""
    origin, people = credential.origin, world.people
    holds = {
        "Disable": not people.disabled.isdisjoint(origin.owners),
        "Disable auth method": origin.account and not origin.mount.enabled,
        "Remove alias": origin.account and people.entity_of(origin.account) != origin.user,
    }
    own = next((event for event in sorted(credential.row.suspended_by) if holds[event]), "")
    return own or (credential.suspension() if credential.suspension else "")


def _namesakes(world, names):
    return [alias for alias in world.people.aliases if any((alias.mount, name) in names for name in alias.names)]


def _apply(world, event, decide, spare=None, kept=lambda credential: False):
    """``decide`` returns True, False or a ``MayEnd``."""
    assert event in manual.EVENTS
    session = spare.lineage()[-1] if spare else None
    for credential in world.ledger.all:
        row = credential.row
        if credential.kind == "passkey" and credential.entity not in world.directory.two_factor:
            row = manual.FUTURE_FACTOR
        if credential.ended_by or event not in row.revoked_by or not (outcome := decide(row, credential.origin)):
            continue
        if session in credential.lineage():
            outcome = row in (manual.CODE, manual.ACCESS_TOKEN) and MayEnd.CALLERS_SESSION
        elif kept(credential):
            outcome = MayEnd.REPORTED
        if outcome is True:
            world.ledger.finish(credential)
        elif outcome:
            world.ledger.excuse(credential, outcome)
