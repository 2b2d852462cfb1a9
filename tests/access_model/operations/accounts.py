"""Operations on accounts, entities, groups and invitations."""

from __future__ import annotations

from contextlib import suppress

from caveau.tests.access_model import logins
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential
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
    return step.take_away(step.world.directory.entity_of(account), method, path, **data)


def _set_password(step, account, password):
    if password is None or password != account.password:
        step.world.ledger.end("password", account)
        if (entity := step.world.directory.entity_of(account)) and entity not in step.world.directory.two_factor:
            step.world.ledger.release_factors(entity, "passkey")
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
    account = _existing_account(step)
    if _restrict(step, account, "delete", account.path):
        _set_password(step, account, None)
        account.exists = False
        account.deletions += 1
        world, entity = step.world, step.world.directory.entity_of(account)
        world.ledger.end("sessions", account, spare=step.caller)
        alias = {"alias_name": account.username, "alias_mount_accessor": account.mount.accessor}
        if entity and not world.client.send(world.client.root_token, "update", "identity/lookup/entity", **alias).data:
            if account.difficulty == 2:
                step.violate(3, "deleting an account releases the name of a user with a second factor", account.path)
            world.ledger.end("alias", account)
            account.former_entities.add(entity)
            account.last_entity, account.difficulty = entity, 0  # A user who gets this name is a new one.


def toggle_token_policy(step):
    """Give an account a policy for its future logins, or remove that policy."""
    account, client = _existing_account(step), step.world.client
    if user := client.send(client.root_token, "read", account.path):
        names = sorted({"watch-account"} ^ set(user.data["token_policies"]))
        _restrict(step, account, "update", f"{account.path}/policies", token_policies=names)


def change_password(step):
    account = step.choose("account", {name: each for name, each in step.world.accounts.items() if each.mount.enabled})
    caller = step.actor([account.actor])
    new = next(password for password in PASSWORDS if password != account.password)
    if step.give_up(f"{account.path}/change-password", password=account.password or "", new_password=new):
        account.password = new
        step.world.ledger.end("logins", step.world.directory.entity_of(account), account.mount, spare=caller)
        entity = step.world.directory.entity_of(account)
        for each in (account, *(logins.lost_accounts(step.world, entity) if entity else ())):
            if each.mount is account.mount:
                step.world.ledger.end("sessions", each, spare=caller)
        _note_replaced_password(step, account, entity)


def _note_replaced_password(step, account, entity):
    """No passkey replaces the password any more. Only a user with a second factor must keep their passkeys."""
    world = step.world
    for login in world.ledger.live("passkey login").values():
        if login.secret[1] is account:
            world.ledger.finish(login)
    if entity not in world.directory.two_factor:
        world.ledger.release_factors(entity, "passkey")


def _note_invitation(step, account, entity, invitation):
    client, token = step.world.client, invitation["token"]
    sources = logins.sources_of(account, entity) | {("mount", account.mount), ("invitations", entity)}
    if issuer := step.caller.entity:
        sources |= {("invitations", issuer), ("user", issuer), ("entity", issuer)}
    credential = Credential(
        "invitation", account.actor, entity, sources, secret=(token, account, may_administer_mfa(step.caller))
    )
    credential.use = lambda: client.post("", "identity/invitation/accept", token=token, password="a late password")
    credential.expires = client.now + _INVITATION_TTL_SECONDS
    step.world.ledger.add(credential)


def _choose_password(step):
    return step.choose("password", {"none": None} | {password: password for password in PASSWORDS}, ["none"])


def add_user(step):
    """Add a new user, or one with a name that was in use before."""
    step.actor()
    world = step.world
    accounts = {"newcomer": Account("newcomer", world.auth_mounts[0], "newcomer", {}, None)} | world.accounts
    vacant = [name for name, each in accounts.items() if not (each.password or world.directory.entity_of(each))]
    account, password = step.choose("account", accounts, vacant), _choose_password(step)
    body = {"name": account.username, "mount": account.mount.path.removeprefix("auth/"), "policies": ["member"]}
    if step.choose("with grants", [False, True]):
        body["grants"] = {mount.path: "reader" for mount in step.world.kv_mounts if mount.enabled}
    if reply := step.post("identity/user", **body, **({"password": password} if password else {})):
        world.accounts[account.actor] = account
        _set_password(step, account, password)
        if not password:
            _note_invitation(step, account, reply.data["entity_id"], reply.data["invitation"])


def reset_password(step):
    account, password = _existing_account(step), _choose_password(step)
    entity, ledger = step.world.directory.entity_of(account), step.world.ledger
    body = {"mount": account.mount.path.removeprefix("auth/")} | ({"password": password} if password else {})
    if remove_passkeys := step.choose("remove passkeys", [False, True], [False]):
        body["remove_passkeys"] = True
    old_passwords = recoveries.passwords_of(step.world, entity) if entity else {}
    if entity and (reply := step.take_away(entity, "update", f"identity/entity/id/{entity}/reset-password", **body)):
        if old_passwords.get(account) == password:
            old_passwords.pop(account, None)
        recoveries.check_old_passwords(step, old_passwords, reply)
        _set_password(step, account, password)
        logins.end_sessions(step.world, entity, spare=step.caller)
        ledger.end("invitations", entity)
        logins.end_webhooks(step.world, entity)
        ledger.end("password", account, spare=step.caller)  # even if the password is the same as before
        _note_replaced_password(step, account, entity)
        if remove_passkeys and may_administer_mfa(step.caller):
            ledger.release_factors(entity, "passkey")
            logins.allow_easier(step.world, step.world.accounts_of(entity))
        if not password:
            _note_invitation(step, account, entity, reply.data["invitation"])


def accept_invitation(step):
    world, client = step.world, step.world.client
    invitation = step.choose("invitation", world.ledger.live("invitation"))
    (token, account, by_mfa_administrator), device, password = invitation.secret, Authenticator(), None
    if step.choose("with", ["password", "passkey"]) == "password":
        body = {"password": (password := next(iter(PASSWORDS)))}
    elif options := client.post("", "identity/invitation/passkey-options", token=token):
        body = {"credential": device.create(options.data)}
    else:
        return
    if client.post("", "identity/invitation/accept", token=token, **body):
        world.ledger.finish(invitation)
        account.password = password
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
        step.world.ledger.end("user", entity)


def enable_entity(step):
    step.actor()
    disabled = {name: id_ for name, id_ in step.world.users().items() if step.world.directory.entities[id_]["disabled"]}
    step.post(f"identity/entity/id/{step.choose('user', disabled)}", disabled=False)


def rename_entity(step):
    step.actor()
    step.post(f"identity/entity/id/{step.user()}", name=step.choose("name", ["renamed", *step.world.accounts]))


def _note_detached(step, accounts):
    """Record that the accounts no longer log in as the same user."""
    for account in accounts:
        step.world.ledger.end("alias", account)
        account.former_entities.add(step.world.directory.entity_of(account))
    if may_administer_mfa(step.caller):
        logins.allow_easier(step.world, accounts)


def _note_deleted(step, entity):
    step.world.ledger.end("entity", entity)
    step.world.ledger.release_factors(entity, *FACTORS)
    _note_detached(step, step.world.accounts_of(entity))
    for account in step.world.accounts_of(entity):
        if not account.exists:  # without its account and its entity, a user who has this name is a new one
            account.difficulty = 0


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
        logins.end_webhooks(step.world, entity)
        logins.end_sessions(step.world, entity)
        for account in step.world.accounts_of(entity):
            # The response reports an account that the caller may not delete.
            if {"admin", "desk-accounts"} & step.caller.policies:
                account.password, account.exists, account.is_offboarded = None, False, True
                account.deletions += 1
                step.world.ledger.end("password", account)
        if not (kept := step.world.client.send(step.world.client.root_token, "read", f"identity/entity/id/{entity}")):
            _note_deleted(step, entity)
        elif not kept.data["disabled"]:
            step.violate(4, "offboarding leaves an entity enabled")
        else:
            step.world.ledger.end("user", entity)
        recoveries.check_old_passwords(step, old_passwords, reply)


def _choose_idleness(step):
    """Choose whether an account that loses its alias stays unused. A sequence without this choice uses it."""
    with suppress(Impossible):
        step.choose("idle", [False, True], [True])


def merge(step):
    step.actor()
    world, source, target = step.world, step.user("from"), step.user("into")
    sources, targets = ({each.mount: each for each in world.accounts_of(entity)} for entity in (source, target))
    kept, dropped = (sources, targets) if step.choose("keep", ["source", "target"]) == "source" else (targets, sources)
    conflicts = [mount for mount in sources if mount in targets]
    keep = [world.directory.alias_of(kept[mount])["id"] for mount in conflicts]
    body = {"from_entity_ids": [source], "to_entity_id": target, "conflicting_alias_ids_to_keep": keep}
    _choose_idleness(step)
    if not step.post("identity/entity/merge", force=step.choose("force", [False, True]), **body):
        return
    _note_detached(step, [dropped[mount] for mount in conflicts])
    for mount in conflicts:
        dropped[mount].last_entity = target
        dropped[mount].is_idle = step.choices.get("idle", False)
    world.ledger.release_factors(source, *FACTORS)
    world.ledger.end("user", source)
    world.ledger.merge(source, target)
    if source in world.directory.two_factor and not may_administer_mfa(step.caller):
        step.violate(3, "a merge moves factors without the permission to administer MFA")


def change_alias(step):
    """Rename, delete or recreate an account's alias, or link the account to another user or to a new entity."""
    account = _existing_account(step)
    alias = step.world.directory.alias_of(account)
    change = step.choose("change", ["rename", "delete", "recreate", "move", "link"] if alias else ["link"])
    path = f"identity/entity-alias/id/{alias['id']}" if alias else "identity/entity-alias"
    body = {"name": account.username, "mount_accessor": account.mount.accessor}
    _choose_idleness(step)
    if change in ("delete", "recreate"):
        reply = _restrict(step, account, "delete", path)
        if reply and change == "recreate":
            step.post("identity/entity-alias", **body)
    elif change == "move":
        reply = step.post("identity/entity", policies=["member"])
        reply = reply and step.post(path, **body, canonical_id=reply.data["id"])
    elif change == "rename":
        reply = _restrict(
            step, account, "update", path, **body | {"name": "renamed", "canonical_id": alias["canonical_id"]}
        )
    else:
        others = {
            name: id_ for name, id_ in step.world.users().items() if id_ != step.world.directory.entity_of(account)
        }
        reply = step.post(path, **body, canonical_id=step.choose("user", others))
    if reply:
        _note_detached(step, [account])
        if alias:
            account.last_entity = "" if change in ("move", "link") else alias["canonical_id"]
            account.is_idle = step.choices.get("idle", False)


def respell_alias(step):
    """Give an alias another spelling of the same login. The lower case of the Kelvin sign is a k."""
    step.actor()
    world = step.world
    account = step.choose("account", {name: each for name, each in world.accounts.items() if each.mount.enabled})
    spellings = {"upper case": account.username.upper(), "Kelvin": account.username.replace("k", "\N{KELVIN SIGN}")}
    name = step.choose("spelling", spellings)
    if alias := world.directory.alias_of(account):
        step.post(f"identity/entity-alias/id/{alias['id']}", name=name)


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
        logins.allow_easier(step.world, world.accounts_of(entity))


def delete_group(step):
    """Delete a group, and create a new one with the same name."""
    step.actor()
    groups = step.world.directory.groups
    name = step.choose("group", sorted(groups))
    if step.take_away("", "delete", f"identity/group/id/{groups[name]}"):
        step.post("identity/group", name=name)
        if step.world.enforced_groups:
            logins.allow_easier(step.world, step.world.accounts.values())
