"""Operations on accounts, entities, groups and invitations."""

from contextlib import suppress
from dataclasses import replace

from caveau.tests.access_model import events, logins, manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential
from caveau.tests.access_model.exceptions import MayBeEasier
from caveau.tests.access_model.operations.factors import FACTORS
from caveau.tests.access_model.rules import recoveries
from caveau.tests.access_model.step import Impossible
from caveau.tests.access_model.world import PASSWORDS, Account, may_administer_mfa
from caveau.tests.server.identity.passkeys.authenticator import Authenticator

_INVITATION_TTL_SECONDS = 7 * DAY


def _existing_account(step):
    step.actor()
    return step.choose("account", {name: each for name, each in step.world.accounts.items() if each.mount.enabled})


def _restrict(step, account, method, path, /, **data):
    if not account.exists:  # Creating it removes no access, so a quota may reject that.
        return step.send(method, path, **data)
    return step.take_away(step.world.people.entity_of(account), method, path, **data)


def _set_password(step, account, password):
    if password is None or password != account.password:
        events.to_account(step.world, "Overwrite password", account)
    account.password, account.exists = password, True


def write_account(step):
    _write(step, _existing_account(step))


def recreate_account(step):
    """Recreate an account that was deleted, or set a password that nobody knows."""
    step.actor()
    accounts = step.world.accounts.items()
    _write(
        step,
        step.choose("account", {name: each for name, each in accounts if each.mount.enabled and not each.password}),
    )


def _write(step, account):
    password = step.choose("password", list(PASSWORDS))
    path = account.path + step.choose("route", {"user": "", "password": "/password"}, ["user"])
    if _restrict(step, account, "update", path, password_hash=PASSWORDS[password], **account.settings):
        _set_password(step, account, password)


def delete_account(step):
    account, world = _existing_account(step), step.world
    if not _restrict(step, account, "delete", account.path):
        return
    events.to_account(world, "Delete account", account, spare=step.caller)
    account.password, account.exists = None, False
    account.deletions += 1
    if (alias := world.people.alias_of(account)) and world.forget_removed_aliases(alias.entity):
        if account.difficulty == 2:
            step.violate(3, "deleting an account releases the name of a user with a second factor", account.path)
        events.to_alias(world, alias)
        account.difficulty = 0  # A user who gets this name is a new one.


def _toggle_token_policy(step, account, name):
    client = step.world.client
    if user := client.send(client.root_token, "read", account.path):
        names = sorted({name} ^ set(user.data["token_policies"]))
        _restrict(step, account, "update", f"{account.path}/policies", token_policies=names)


def deny_by_account(step):
    """Give an account a policy with a deny rule, or remove that policy, and log in again."""
    _toggle_token_policy(step, account := _existing_account(step), "no-diary")
    logins.resume(step.world, account, logins.start(step.world, account))


def toggle_token_policy(step):
    """Give an account a policy for its future logins, or remove that policy."""
    _toggle_token_policy(step, _existing_account(step), "watch-account")


def change_password(step):
    account = step.choose("account", {name: each for name, each in step.world.accounts.items() if each.mount.enabled})
    caller = step.actor([account.actor])
    new = next(password for password in PASSWORDS if password != account.password)
    if step.give_up(f"{account.path}/change-password", password=account.password or "", new_password=new):
        account.password = new
        events.to_account(step.world, "Change password", account, spare=caller)
        if entity := step.world.people.entity_of(account):
            events.to_user(step.world, "Change password", entity, mount=account.mount, spare=caller)


def _note_invitation(step, account, invitation):
    world, client, token = step.world, step.world.client, invitation["token"]
    issued = Credential(manual.ISSUED_INVITATION, "issued invitation", account.actor, replace(step.caller.origin))
    origin = logins.origin_of(world, account)
    credential = Credential(manual.INVITATION, "invitation", account.actor, origin, parent=world.ledger.add(issued))
    credential.use = lambda: client.post("", "identity/invitation/accept", token=token, password="a late password")
    credential.peek = lambda: client.post("", "identity/invitation/lookup", token=token)
    credential.secret = token, may_administer_mfa(step.caller)
    credential.expires = client.now + _INVITATION_TTL_SECONDS
    world.ledger.add(credential)
    if origin.entity in world.people.disabled:  # The response says so.
        world.ledger.finish(credential)


def _choose_password(step):
    return step.choose("password", {"none": None} | {password: password for password in PASSWORDS}, ["none"])


def add_user(step):
    """Add a new user, or one with a name that was in use before."""
    step.actor()
    world = step.world
    accounts = {"newcomer": Account("newcomer", world.auth_mounts[0], "newcomer", {}, None)} | world.accounts
    vacant = [name for name, each in accounts.items() if not (each.password or world.people.entity_of(each))]
    account, password = step.choose("account", accounts, vacant), _choose_password(step)
    body = {"name": account.username, "mount": account.mount.path.removeprefix("auth/"), "policies": ["member"]}
    if step.choose("with grants", [False, True]):
        body["grants"] = {mount.path: "reader" for mount in step.world.kv_mounts if mount.enabled}
    if reply := step.post("identity/user", **body, **({"password": password} if password else {})):
        world.accounts[account.actor] = account
        _set_password(step, account, password)
        if not password:
            _note_invitation(step, account, reply.data["invitation"])


def reset_password(step):
    account, password = _existing_account(step), _choose_password(step)
    entity, ledger = step.world.people.entity_of(account), step.world.ledger
    body = {"mount": account.mount.path.removeprefix("auth/")} | ({"password": password} if password else {})
    if remove_passkeys := step.choose("remove passkeys", [False, True], [False]):
        body["remove_passkeys"] = True
    old_passwords = recoveries.passwords_of(step.world, entity) if entity else {}
    if entity and (reply := step.take_away(entity, "update", f"identity/entity/id/{entity}/reset-password", **body)):
        if old_passwords.get(account) == password:
            old_passwords.pop(account, None)
        recoveries.check_old_passwords(step, old_passwords, reply)
        account.password, account.exists = password, True

        def kept(credential):  # The passkeys of the user's other accounts need the permission to change those.
            return credential.kind.startswith("passkey") and credential.origin.account is not account

        events.to_user(step.world, "Reset password", entity, spare=step.caller, kept=kept)
        if remove_passkeys and may_administer_mfa(step.caller):
            ledger.release_factors(entity, "passkey")
            logins.allow_easier(step.world, step.world.accounts_of(entity), MayBeEasier.FACTOR_REMOVED)
        if not password:
            _note_invitation(step, account, reply.data["invitation"])


def accept_invitation(step):
    world, client = step.world, step.world.client
    invitation = step.choose("invitation", world.ledger.live("invitation"))
    (token, by_mfa_administrator), account = invitation.secret, invitation.origin.account
    device, password = Authenticator(), None
    if step.choose("with", ["password", "passkey"]) == "password":
        body = {"password": (password := next(iter(PASSWORDS)))}
    elif options := client.post("", "identity/invitation/passkey-options", token=token):
        body = {"credential": device.create(options.data)}
    else:
        return
    if client.post("", "identity/invitation/accept", token=token, **body):
        world.ledger.finish(invitation)
        _set_password(step, account, password)
        if not password:
            logins.add_passkey(world, invitation.entity, device, account)
            if not by_mfa_administrator and (
                invitation.entity in world.directory.two_factor or account.difficulty == 2
            ):
                step.violate(3, "an invitation adds a passkey for a user who needs a second factor")


def withdraw_invitation(step):
    step.actor()
    entity = step.user()
    if step.take_away(entity, "delete", f"identity/entity/id/{entity}/invitation"):
        for invitation in step.world.ledger.live("invitation", entity).values():
            step.world.ledger.finish(invitation)


def disable_entity(step):
    step.actor()
    entity = step.user()
    if step.take_away(entity, "update", f"identity/entity/id/{entity}", disabled=True):
        _note_disabled(step.world, entity)


def _note_disabled(world, entity):
    events.to_user(world, "Disable", entity)
    world.people.disabled.add(entity)


def enable_entity(step):
    step.actor()
    world = step.world
    entity = step.choose("user", {name: id_ for name, id_ in world.users().items() if id_ in world.people.disabled})
    if step.post(f"identity/entity/id/{entity}", disabled=False):
        world.people.disabled.remove(entity)


def rename_entity(step):
    step.actor()
    step.post(f"identity/entity/id/{step.user()}", name=step.choose("name", ["renamed", *step.world.accounts]))


def _note_detached(step, alias):
    """Record that an alias is about to be deleted, renamed or moved."""
    events.to_alias(step.world, alias)
    if may_administer_mfa(step.caller):
        accounts = [each for each in step.world.accounts.values() if step.world.people.alias_of(each) is alias]
        logins.allow_easier(step.world, accounts, MayBeEasier.OTHER_USER)


def _note_deleted(step, entity):
    world = step.world
    events.to_user(world, "Delete entity", entity)
    world.ledger.release_factors(entity, *FACTORS)
    for alias in world.people.aliases_of(entity):
        _note_detached(step, alias)
    for account in world.accounts_of(entity):
        if not account.exists:  # without its account and its entity, a user who has this name is a new one
            account.difficulty = 0
    world.people.delete(entity)


def delete_entity(step):
    step.actor()
    entity = step.user()
    if step.choose("in a batch", [False, True]):
        reply = step.take_away(entity, "update", "identity/entity/batch-delete", entity_ids=[entity])
    else:
        reply = step.take_away(entity, "delete", f"identity/entity/id/{entity}")
    if reply:
        _note_deleted(step, entity)


def offboard(step):
    step.actor()
    entity = step.user()
    old_passwords = recoveries.passwords_of(step.world, entity)
    if reply := step.take_away(entity, "update", f"identity/entity/id/{entity}/offboard"):
        world = step.world
        remaining = world.client.send(world.client.root_token, "read", f"identity/entity/id/{entity}")

        def kept(credential):
            return bool(remaining) and credential.kind in (*FACTORS, "passkey login")

        events.to_user(world, "Offboard", entity, kept=kept)
        for account in world.accounts_of(entity):
            # The response reports an account that the caller may not delete.
            if {"admin", "desk-accounts"} & step.caller.policies:
                account.password, account.exists, account.is_offboarded = None, False, True
                account.deletions += 1
                events.to_account(world, "Delete account", account)
        if not remaining:
            _note_deleted(step, entity)
        elif not remaining.data["disabled"]:
            step.violate(4, "offboarding leaves an entity enabled")
        else:
            _note_disabled(world, entity)
        recoveries.check_old_passwords(step, old_passwords, reply)


def _choose_idleness(step):
    """Choose whether an account that loses its alias stays unused. A sequence without this choice uses it."""
    with suppress(Impossible):
        step.choose("idle", [False, True], [True])


def merge(step):
    step.actor()
    world, source, target = step.world, step.user("from"), step.user("into")
    people = world.people
    sources, targets = ({each.mount: each for each in people.aliases_of(entity)} for entity in (source, target))
    kept, dropped = (sources, targets) if step.choose("keep", ["source", "target"]) == "source" else (targets, sources)
    conflicts = [mount for mount in sources if mount in targets]
    keep = [kept[mount].id for mount in conflicts]
    body = {"from_entity_ids": [source], "to_entity_id": target, "conflicting_alias_ids_to_keep": keep}
    _choose_idleness(step)
    if not step.post("identity/entity/merge", force=step.choose("force", [False, True]), **body):
        return
    for alias in (dropped[mount] for mount in conflicts):
        _note_detached(step, alias)
        for account in world.accounts.values():
            if people.alias_of(account) is alias:
                account.is_idle = step.choices.get("idle", False)
        alias.exists = False
    world.ledger.release_factors(source, *FACTORS)
    events.to_user(world, "Merge", source)
    if source in people.disabled:  # The merge does not name that restriction, so it must not revive anything.
        events.to_user(world, "Offboard", source, follows_aliases=False, kept=lambda each: each.kind in FACTORS)
    world.ledger.merge(source, target)
    people.merge(source, target)
    if source in world.directory.two_factor and not may_administer_mfa(step.caller):
        step.violate(3, "a merge moves factors without the permission to administer MFA")


def change_alias(step):
    """Rename, delete or recreate an account's alias, or link the account to another user or to a new entity."""
    account, people = _existing_account(step), step.world.people
    alias = people.alias_of(account)
    change = step.choose("change", ["rename", "delete", "recreate", "move", "link"] if alias else ["link"])
    path = f"identity/entity-alias/id/{alias.id}" if alias else "identity/entity-alias"
    name, entity = "renamed" if change == "rename" else account.username, alias.entity if alias else ""
    _choose_idleness(step)
    if change == "move":
        entity = step.post("identity/entity", policies=["member"]).data.get("id")
    elif change == "link":
        entity = step.choose("user", {user: id_ for user, id_ in step.world.users().items() if id_ != entity})
    body = {"name": name, "mount_accessor": account.mount.accessor}
    if change in ("delete", "recreate"):
        reply = _restrict(step, account, "delete", path)
    elif change == "rename":
        reply = _restrict(step, account, "update", path, **body, canonical_id=entity)
    else:
        reply = entity and step.post(path, **body, canonical_id=entity)
    if reply and not alias:
        people.add_alias(reply.data["id"], account.mount, name, entity)
        if may_administer_mfa(step.caller):
            logins.allow_easier(step.world, [account], MayBeEasier.OTHER_USER)
    elif reply:
        _note_detached(step, alias)
        people.change_alias(alias, name, entity)
        alias.exists, account.is_idle = change not in ("delete", "recreate"), step.choices.get("idle", False)
        if change == "recreate":
            step.post("identity/entity-alias", **body)


def give_name_to_new_user(step):
    """Rename an alias for its user's other account, and create a new alias with its name."""
    account, world = _existing_account(step), step.world
    other = Account(f"new {account.actor}", account.mount, f"{account.username}2", {})
    if not (alias := world.people.alias_of(account)) or other.actor in world.accounts:
        raise Impossible
    if step.post(f"identity/entity-alias/id/{alias.id}", name=other.username):
        _note_detached(step, alias)
        world.people.change_alias(alias, other.username, alias.entity)
        world.client.root("update", other.path, password_hash=PASSWORDS[other.password])
        world.accounts[other.actor] = other
        world.subjects.append(other.actor)
        step.post("identity/entity-alias", name=account.username, mount_accessor=account.mount.accessor)


def respell_alias(step):
    """Give an alias another spelling of the same login. The lower case of the Kelvin sign is a k."""
    step.actor()
    world = step.world
    account = step.choose("account", {name: each for name, each in world.accounts.items() if each.mount.enabled})
    spellings = {"upper case": account.username.upper(), "Kelvin": account.username.replace("k", "\N{KELVIN SIGN}")}
    name = step.choose("spelling", spellings)
    if alias := world.people.alias_of(account):
        step.post(f"identity/entity-alias/id/{alias.id}", name=name)


def change_members(step):
    step.actor()
    world, group, entity = (
        step.world,
        step.choose("group", dict(sorted(step.world.directory.groups.items()))),
        step.user(),
    )
    members = set(world.client.root("read", f"identity/group/id/{group}").data["member_entity_ids"] or ()) ^ {entity}
    reply = step.take_away(entity, "update", f"identity/group/id/{group}", member_entity_ids=list(members))
    if reply and world.enforced_groups:
        logins.allow_easier(step.world, world.accounts_of(entity), MayBeEasier.MEMBERSHIP_REMOVED)


def delete_group(step):
    """Delete a group, and create a new one with the same name."""
    step.actor()
    groups = step.world.directory.groups
    name = step.choose("group", sorted(groups))
    if step.take_away("", "delete", f"identity/group/id/{groups[name]}"):
        for lost in step.world.people.suspended_groups.values():
            lost.discard(groups[name])
        step.post("identity/group", name=name)
        if step.world.enforced_groups:
            logins.allow_easier(step.world, step.world.accounts.values(), MayBeEasier.MEMBERSHIP_REMOVED)
